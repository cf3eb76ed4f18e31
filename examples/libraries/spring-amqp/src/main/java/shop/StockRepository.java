package shop;

import org.springframework.data.jpa.repository.JpaRepository;
import org.springframework.data.jpa.repository.Modifying;
import org.springframework.data.jpa.repository.Query;

public interface StockRepository extends JpaRepository<Stock, String> {
    @Modifying
    @Query("update Stock s set s.copies = s.copies - 1 where s.product = :product")
    void takeCopy(String product);
}
