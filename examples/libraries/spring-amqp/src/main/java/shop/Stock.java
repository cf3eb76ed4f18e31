package shop;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;

@Entity
public class Stock {
    @Id
    private String product;

    private int copies;

    public void takeCopy() {
        copies -= 1;
    }
}
