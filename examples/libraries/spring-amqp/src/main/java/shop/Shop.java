package shop;

import java.util.List;
import org.springframework.amqp.core.Queue;
import org.springframework.amqp.core.QueueBuilder;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.annotation.Bean;

/** A shop that ships its orders with Spring AMQP. */
@SpringBootApplication
public class Shop {
    static final boolean IS_BROKEN = "1".equals(System.getenv("BROKEN"));
    static final String QUEUE = "ship-order";
    static final String FAILED_QUEUE = "ship-order-failed";

    public static void main(String[] arguments) {
        var application = new SpringApplicationBuilder(Shop.class);
        if (List.of(arguments).contains("migrate")) {
            // Flyway runs while the application starts.
            application.web(WebApplicationType.NONE)
                    .properties("spring.rabbitmq.listener.simple.auto-startup=false")
                    .run()
                    .close();
            return;
        }
        application.run(arguments);
    }

    @Bean
    Queue queue() {
        // Only a quorum queue counts the deliveries of a message that kills its consumer.
        return QueueBuilder.durable(QUEUE).quorum().deliveryLimit(5).deadLetterExchange("").deadLetterRoutingKey(FAILED_QUEUE).build();
    }

    @Bean
    Queue failedQueue() {
        return QueueBuilder.durable(FAILED_QUEUE).build();
    }
}
