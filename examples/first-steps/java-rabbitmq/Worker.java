import static java.nio.charset.StandardCharsets.UTF_8;

import com.rabbitmq.client.AMQP;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.DefaultConsumer;
import com.rabbitmq.client.Envelope;
import java.io.IOException;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;

/** Credits an account once for each payment. */
public class Worker {
    static final boolean BROKEN = System.getenv("BROKEN") != null;

    public static void main(String[] arguments) throws Exception {
        var database = DriverManager.getConnection(
                System.getenv("JDBC_URL"), System.getenv("JDBC_USER"), System.getenv("JDBC_PASSWORD"));
        database.setAutoCommit(false);

        var factory = new ConnectionFactory();
        factory.setUri(System.getenv("AMQP_URL"));
        var channel = factory.newConnection().createChannel();
        channel.queueDeclare("payments", true, false, false, null);
        channel.basicQos(1);
        channel.basicConsume("payments", false, new DefaultConsumer(channel) {
            @Override
            public void handleDelivery(String tag, Envelope envelope, AMQP.BasicProperties properties, byte[] body)
                    throws IOException {
                try {
                    credit(database, new String(body, UTF_8));
                } catch (SQLException error) {
                    // The broker redelivers the message to the next worker.
                    error.printStackTrace();
                    System.exit(1);
                }
                channel.basicAck(envelope.getDeliveryTag(), false);
            }
        });
    }

    static void credit(Connection database, String payment) throws SQLException {
        try (var remember = database.prepareStatement("insert into inbox values (?::jsonb ->> 'id') on conflict do nothing");
                var add = database.prepareStatement("update accounts set balance = balance + (?::jsonb ->> 'amount')::int")) {
            remember.setString(1, payment);
            boolean isNew = remember.executeUpdate() == 1;
            if (BROKEN) {
                database.commit();
            }
            if (isNew) {
                add.setString(1, payment);
                add.executeUpdate();
            }
            database.commit();
        }
    }
}
