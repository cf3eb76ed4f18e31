package shop;

import java.net.http.HttpClient;
import java.time.Duration;
import java.util.Map;
import java.util.UUID;
import org.springframework.amqp.rabbit.annotation.RabbitListener;
import org.springframework.http.MediaType;
import org.springframework.http.client.JdkClientHttpRequestFactory;
import org.springframework.stereotype.Component;
import org.springframework.web.client.RestClient;

@Component
public class ShipOrderListener {
    private final Warehouse warehouse;
    private final RestClient payments;

    ShipOrderListener(Warehouse warehouse) {
        this.warehouse = warehouse;
        var requests = new JdkClientHttpRequestFactory(HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build());
        requests.setReadTimeout(Duration.ofSeconds(10));
        payments = RestClient.builder().baseUrl("http://payments.example.com").requestFactory(requests).build();
    }

    @RabbitListener(queues = Shop.QUEUE)
    public void shipOrder(String reference) {
        // Bug: with a random key, the payment service cannot recognize a second attempt.
        var key = Shop.IS_BROKEN ? UUID.randomUUID().toString() : reference;
        payments.post()
                .uri("/charges")
                .header("Idempotency-Key", key)
                .contentType(MediaType.APPLICATION_JSON)
                .body(Map.of("reference", reference))
                .retrieve()
                .toBodilessEntity();
        warehouse.ship(reference);
    }
}
