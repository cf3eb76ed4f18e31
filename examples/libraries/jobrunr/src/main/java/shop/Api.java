package shop;

import com.google.gson.JsonParser;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.sql.SQLException;
import java.util.concurrent.Executors;
import java.util.function.Consumer;
import org.slf4j.LoggerFactory;

final class Api {
    static void serve(Consumer<String> enqueue) throws IOException {
        var server = HttpServer.create(new InetSocketAddress(8080), 0);
        server.setExecutor(Executors.newCachedThreadPool());
        server.createContext("/orders", exchange -> {
            try (exchange) {
                exchange.sendResponseHeaders(placeOrder(exchange, enqueue), -1);
            }
        });
        server.start();
    }

    /** Returns the status of the response. */
    private static int placeOrder(HttpExchange exchange, Consumer<String> enqueue) throws IOException {
        if (!exchange.getRequestMethod().equals("POST")) {
            return 405;
        }
        var body = new String(exchange.getRequestBody().readAllBytes(), StandardCharsets.UTF_8);
        try {
            var reference = JsonParser.parseString(body).getAsJsonObject().get("reference").getAsString();
            insertOrder(reference);
            // Enqueue even if the order exists, because an earlier request may have failed after the insert.
            enqueue.accept(reference);
            return 202;
        } catch (SQLException | RuntimeException error) {
            LoggerFactory.getLogger(Api.class).error("cannot place the order", error);
            return 500;
        }
    }

    private static void insertOrder(String reference) throws SQLException {
        try (var connection = Database.POOL.getConnection();
                var insert = connection.prepareStatement("insert into orders (reference) values (?) on conflict do nothing")) {
            insert.setString(1, reference);
            insert.executeUpdate();
        }
    }
}
