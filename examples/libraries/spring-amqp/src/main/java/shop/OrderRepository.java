package shop;

import org.springframework.data.jpa.repository.JpaRepository;
import org.springframework.data.jpa.repository.Modifying;
import org.springframework.data.jpa.repository.Query;
import org.springframework.transaction.annotation.Transactional;

public interface OrderRepository extends JpaRepository<Order, String> {
    @Transactional
    @Modifying
    @Query(value = "insert into orders (reference) values (:reference) on conflict do nothing", nativeQuery = true)
    void insertIfAbsent(String reference);

    @Modifying
    @Query("update ShopOrder o set o.isShipped = true where o.reference = :reference and o.isShipped = false")
    int markShipped(String reference);
}
