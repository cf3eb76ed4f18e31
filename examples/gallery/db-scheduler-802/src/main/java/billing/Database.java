package billing;

import com.zaxxer.hikari.HikariDataSource;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.sql.SQLException;

final class Database {
    static final HikariDataSource POOL = new HikariDataSource();

    static {
        POOL.setJdbcUrl("jdbc:postgresql://localhost:5432/billing");
        POOL.setUsername("billing");
        POOL.setPassword("billing");
    }

    static void migrate() throws IOException, SQLException {
        try (var schema = Database.class.getResourceAsStream("/schema.sql");
                var connection = POOL.getConnection();
                var statement = connection.createStatement()) {
            statement.execute(new String(schema.readAllBytes(), StandardCharsets.UTF_8));
        }
    }
}
