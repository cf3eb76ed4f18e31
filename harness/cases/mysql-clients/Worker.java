import java.sql.*;

public class Worker {
    public static void main(String[] arguments) throws Exception {
        var db = DriverManager.getConnection("jdbc:mariadb://db/shop?useServerPrepStmts=true", "shop", "own");
        db.setAutoCommit(false);
        var claim = db.prepareStatement("select id, body from jobs order by id limit 1 for update skip locked");
        var insert = db.prepareStatement("insert into ledger (body, at) values (?, ?)");
        while (true) {
            var job = claim.executeQuery();
            if (job.next()) {
                insert.setString(1, job.getString("body"));
                insert.setTimestamp(2, new Timestamp(System.currentTimeMillis()));
                insert.executeUpdate();
                db.createStatement().executeUpdate("delete from jobs where id = " + job.getLong("id"));
            }
            db.commit();
            Thread.sleep(100);
        }
    }
}
