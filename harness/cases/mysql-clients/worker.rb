require "mysql2"

db = Mysql2::Client.new(host: "db", username: "shop", password: "own", database: "shop")
insert = db.prepare("insert into ledger (body, at) values (?, ?)")
loop do
  db.query("begin")
  db.query("select id, body from jobs order by id limit 1 for update skip locked").each do |job|
    insert.execute(job["body"], Time.now)
    db.query("delete from jobs where id = #{job["id"]}")
  end
  db.query("commit")
  sleep 0.1
end
