package shop;

import com.zaxxer.hikari.HikariDataSource;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.sql.SQLException;

final class Database {
    static final HikariDataSource POOL = new HikariDataSource();

    static {
        POOL.setJdbcUrl("jdbc:postgresql://localhost:5432/shop");
        POOL.setUsername("shop");
        POOL.setPassword("shop");
    }

    static void migrate() throws IOException, SQLException {
        try (var schema = Database.class.getResourceAsStream("/schema.sql");
                var connection = POOL.getConnection();
                var statement = connection.createStatement()) {
            statement.execute(new String(schema.readAllBytes(), StandardCharsets.UTF_8));
        }
    }
}
