package main

import (
	"database/sql"
	"os"
	"time"

	_ "github.com/go-sql-driver/mysql"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	db := must(sql.Open("mysql", "shop:own@tcp("+os.Getenv("GO_ADDRESS")+")/shop"))
	for ; ; time.Sleep(100 * time.Millisecond) {
		var id int64
		var body string
		tx := must(db.Begin())
		err := tx.QueryRow("select id, body from jobs order by id limit ? for update skip locked", 1).Scan(&id, &body)
		if err != sql.ErrNoRows {
			must(0, err)
			must(tx.Exec("insert into ledger (body, at) values (?, ?)", body, time.Now()))
			must(tx.Exec("delete from jobs where id = ?", id))
		}
		must(0, tx.Commit())
	}
}
