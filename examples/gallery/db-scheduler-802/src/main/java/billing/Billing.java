package billing;

import com.github.kagkarlsson.scheduler.Scheduler;
import com.github.kagkarlsson.scheduler.task.ExecutionComplete;
import com.github.kagkarlsson.scheduler.task.ExecutionOperations;
import com.github.kagkarlsson.scheduler.task.helper.ScheduleAndData;
import com.github.kagkarlsson.scheduler.task.helper.Tasks;
import com.github.kagkarlsson.scheduler.task.schedule.FixedDelay;
import com.github.kagkarlsson.scheduler.task.schedule.Schedule;
import com.sun.net.httpserver.HttpServer;
import java.net.InetSocketAddress;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;

/** Writes an invoice when a customer subscribes, and then every 30 days. */
public final class Billing {
    record Period(int number) implements ScheduleAndData {
        Period next() {
            return new Period(number + 1);
        }

        @Override
        public Schedule getSchedule() {
            return FixedDelay.of(Duration.ofDays(30));
        }

        @Override
        public Object getData() {
            return number;
        }
    }

    public static void main(String[] arguments) throws Exception {
        if (List.of(arguments).contains("migrate")) {
            Database.migrate();
            return;
        }
        var task = Tasks.recurringWithPersistentSchedule("write-invoice", Period.class)
                .onDeadExecution(Billing::recover)
                .executeStateful((instance, context) -> {
                    writeInvoice(instance.getId(), instance.getData());
                    return instance.getData().next();
                });
        var scheduler = Scheduler.create(Database.POOL, task).heartbeatInterval(Duration.ofSeconds(10)).build();
        scheduler.start();

        var server = HttpServer.create(new InetSocketAddress(8080), 0);
        server.createContext("/subscriptions/", exchange -> {
            try (exchange) {
                var customer = exchange.getRequestURI().getPath().substring("/subscriptions/".length());
                scheduler.scheduleIfNotExists(task.schedulableInstance(customer, new Period(1)));
                exchange.sendResponseHeaders(202, -1);
            }
        });
        server.start();
    }

    /** Repeats an interrupted run only if its invoice is missing. The affected version never calls this. */
    private static void recover(ExecutionComplete dead, ExecutionOperations<Period> operations) {
        var instance = dead.getExecution().taskInstance;
        var period = (Period) instance.getData();
        var now = Instant.now();
        if (hasInvoice(instance.getId(), period)) {
            var success = ExecutionComplete.success(dead.getExecution(), now, now);
            operations.reschedule(success, period.getSchedule().getNextExecutionTime(success), period.next());
        } else {
            operations.reschedule(dead, now);
        }
    }

    private static void writeInvoice(String customer, Period period) {
        try (var connection = Database.POOL.getConnection();
                var insert = connection.prepareStatement("insert into invoices (customer, period) values (?, ?)")) {
            insert.setString(1, customer);
            insert.setInt(2, period.number());
            insert.executeUpdate();
        } catch (SQLException error) {
            throw new IllegalStateException(error);
        }
    }

    private static boolean hasInvoice(String customer, Period period) {
        try (var connection = Database.POOL.getConnection();
                var select = connection.prepareStatement("select 1 from invoices where customer = ? and period = ?")) {
            select.setString(1, customer);
            select.setInt(2, period.number());
            return select.executeQuery().next();
        } catch (SQLException error) {
            throw new IllegalStateException(error);
        }
    }
}
