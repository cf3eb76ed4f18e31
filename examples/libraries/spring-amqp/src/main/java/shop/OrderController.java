package shop;

import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.http.HttpStatus;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;

@RestController
public class OrderController {
    public record NewOrder(String reference) {}

    private final OrderRepository orders;
    private final RabbitTemplate rabbit;

    OrderController(OrderRepository orders, RabbitTemplate rabbit) {
        this.orders = orders;
        this.rabbit = rabbit;
    }

    @PostMapping("/orders")
    @ResponseStatus(HttpStatus.ACCEPTED)
    public void place(@RequestBody NewOrder order) {
        orders.insertIfAbsent(order.reference());
        // Publish even if the order exists, because an earlier request may have failed after the insert.
        rabbit.invoke(channel -> {
            channel.convertAndSend(Shop.QUEUE, order.reference());
            channel.waitForConfirmsOrDie(10_000);
            return null;
        });
    }
}
