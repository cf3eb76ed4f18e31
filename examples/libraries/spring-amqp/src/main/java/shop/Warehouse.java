package shop;

import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;

@Service
public class Warehouse {
    private final OrderRepository orders;
    private final StockRepository stock;

    Warehouse(OrderRepository orders, StockRepository stock) {
        this.orders = orders;
        this.stock = stock;
    }

    @Transactional
    public void ship(String reference) {
        if (orders.markShipped(reference) == 0) {
            return;
        }
        if (Shop.IS_BROKEN) {
            // Bug: another job can change the stock between this read and Hibernate's write at the commit.
            stock.findById("book").orElseThrow().takeCopy();
        } else {
            stock.takeCopy("book");
        }
    }
}
