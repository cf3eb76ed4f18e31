package shop;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.Table;

// `order` is a keyword in queries.
@Entity(name = "ShopOrder")
@Table(name = "orders")
public class Order {
    @Id
    private String reference;

    private boolean isShipped;
}
