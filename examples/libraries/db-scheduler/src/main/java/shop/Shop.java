package shop;

import com.github.kagkarlsson.scheduler.Scheduler;
import com.github.kagkarlsson.scheduler.task.FailureHandler;
import com.github.kagkarlsson.scheduler.task.helper.Tasks;
import com.github.kagkarlsson.scheduler.task.schedule.Schedule;
import java.io.IOException;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;

/** A shop that ships its orders with db-scheduler. */
public final class Shop {
    public static void main(String[] arguments) throws Exception {
        if (List.of(arguments).contains("migrate")) {
            Database.migrate();
            return;
        }
        // By default, a task is retried every five minutes forever. This keeps it for an operator instead.
        var retryThenKeep = FailureHandler.<Void>maxRetries(2)
                .retryEvery(Duration.ofMinutes(5))
                .then((failure, operations) -> operations.reschedule(failure, Schedule.NEVER));
        var task = Tasks.oneTime("ship-order")
                .onFailure(retryThenKeep)
                // By default, the task of a dead process is revived without a limit.
                .onDeadExecution(retryThenKeep::onFailure)
                .execute((instance, context) -> shipOrder(instance.getId()));
        // A crash counts as a failure of every task in flight.
        var threads = Shipping.IS_BROKEN ? 10 : 1;
        var scheduler = Scheduler.create(Database.POOL, task).threads(threads).registerShutdownHook().build();
        scheduler.start();
        Api.serve(reference -> scheduler.scheduleIfNotExists(task.instance(reference), Instant.now()));
    }

    private static void shipOrder(String reference) {
        try {
            Shipping.ship(reference);
        } catch (IOException | InterruptedException | SQLException error) {
            throw new IllegalStateException("cannot ship order " + reference, error);
        }
    }
}
