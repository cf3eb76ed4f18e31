package shop;

import com.google.gson.Gson;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Map;
import java.util.UUID;

final class Shipping {
    static final boolean IS_BROKEN = "1".equals(System.getenv("BROKEN"));
    private static final HttpClient PAYMENTS = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    static void ship(String reference) throws IOException, InterruptedException, SQLException {
        charge(reference);
        // The pool rolls back a connection that is closed without a commit.
        try (var connection = Database.POOL.getConnection()) {
            connection.setAutoCommit(false);
            if (markShipped(connection, reference)) {
                takeCopy(connection);
            }
            connection.commit();
        }
    }

    private static void charge(String reference) throws IOException, InterruptedException {
        // Bug: with a random key, the payment service cannot recognize a second attempt.
        var key = IS_BROKEN ? UUID.randomUUID().toString() : reference;
        var request = HttpRequest.newBuilder(URI.create("http://payments.example.com/charges"))
                .timeout(Duration.ofSeconds(10))
                .header("Content-Type", "application/json")
                .header("Idempotency-Key", key)
                .POST(HttpRequest.BodyPublishers.ofString(new Gson().toJson(Map.of("reference", reference))))
                .build();
        var status = PAYMENTS.send(request, HttpResponse.BodyHandlers.discarding()).statusCode();
        if (status >= 300) {
            throw new IOException("the payment service answered " + status);
        }
    }

    private static boolean markShipped(Connection connection, String reference) throws SQLException {
        try (var update = connection.prepareStatement("update orders set is_shipped = true where reference = ? and not is_shipped")) {
            update.setString(1, reference);
            return update.executeUpdate() == 1;
        }
    }

    private static void takeCopy(Connection connection) throws SQLException {
        if (IS_BROKEN) {
            // Bug: another job can change the stock between the read and the write.
            try (var select = connection.prepareStatement("select copies from stock where product = 'book'");
                    var stock = select.executeQuery();
                    var update = connection.prepareStatement("update stock set copies = ? where product = 'book'")) {
                stock.next();
                update.setInt(1, stock.getInt("copies") - 1);
                update.executeUpdate();
            }
            return;
        }
        try (var update = connection.prepareStatement("update stock set copies = copies - 1 where product = 'book'")) {
            update.executeUpdate();
        }
    }
}
