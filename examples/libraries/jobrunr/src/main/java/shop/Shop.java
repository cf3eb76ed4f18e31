package shop;

import java.util.List;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import org.jobrunr.configuration.JobRunr;
import org.jobrunr.jobs.annotations.Job;
import org.jobrunr.scheduling.BackgroundJob;
import org.jobrunr.server.BackgroundJobServerConfiguration;
import org.jobrunr.storage.StorageProviderUtils.DatabaseOptions;
import org.jobrunr.storage.sql.postgres.PostgresStorageProvider;

/** A shop that ships its orders with JobRunr. */
public final class Shop {
    public static void main(String[] arguments) throws Exception {
        if (List.of(arguments).contains("migrate")) {
            Database.migrate();
            new PostgresStorageProvider(Database.POOL, DatabaseOptions.CREATE).close();
            return;
        }
        // A crash uses up a retry of every job in flight.
        var server = BackgroundJobServerConfiguration.usingStandardBackgroundJobServerConfiguration()
                .andWorkerCount(Shipping.IS_BROKEN ? 10 : 1);
        JobRunr.configure()
                .useStorageProvider(new PostgresStorageProvider(Database.POOL, DatabaseOptions.SKIP_CREATE))
                .useBackgroundJobServer(server)
                .initialize();
        Executors.newSingleThreadScheduledExecutor().scheduleWithFixedDelay(Shop::exitIfStopped, 1, 1, TimeUnit.MINUTES);
        Api.serve(Shop::enqueue);
    }

    // JobRunr stops for good if its database is down, so the process must exit to be restarted.
    private static void exitIfStopped() {
        if (!JobRunr.getBackgroundJobServer().isRunning()) {
            System.exit(1);
        }
    }

    static void enqueue(String reference) {
        BackgroundJob.enqueue(() -> shipOrder(reference));
    }

    // With the default of ten retries, a declined payment would be retried for a day.
    @Job(name = "ship-order", retries = 6)
    public static void shipOrder(String reference) throws Exception {
        Shipping.ship(reference);
    }
}
