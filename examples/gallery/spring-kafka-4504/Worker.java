import java.io.IOException;
import java.net.URL;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.DeadLetterPublishingRecoverer;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.util.backoff.FixedBackOff;

@EnableKafka
public class Worker {
    @Bean
    static ConcurrentKafkaListenerContainerFactory<String, String> kafkaListenerContainerFactory() {
        Map<String, Object> servers = Map.of("bootstrap.servers", System.getenv("KAFKA"));
        var producers = new DefaultKafkaProducerFactory<>(servers, new StringSerializer(), new StringSerializer());
        var deadLetters = new DeadLetterPublishingRecoverer(new KafkaTemplate<>(producers));
        var factory = new ConcurrentKafkaListenerContainerFactory<String, String>();
        factory.setConsumerFactory(new DefaultKafkaConsumerFactory<>(servers, new StringDeserializer(), new StringDeserializer()));
        factory.setCommonErrorHandler(new DefaultErrorHandler(deadLetters, new FixedBackOff(100, 2)));
        return factory;
    }

    @KafkaListener(topics = "payments", groupId = "billing")
    public CompletableFuture<Void> charge(String payment) {
        try {
            var request = new URL(System.getenv("BANK_URL") + "/charges").openConnection();
            request.setDoOutput(true);
            request.setRequestProperty("Content-Type", "application/json");
            request.getOutputStream().write(payment.getBytes());
            request.getInputStream().close();
            return CompletableFuture.completedFuture(null);
        } catch (IOException error) {
            return CompletableFuture.failedFuture(error);
        }
    }

    public static void main(String[] arguments) {
        new AnnotationConfigApplicationContext(Worker.class);
    }
}
