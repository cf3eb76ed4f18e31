// This worker charges the orders in a PostgreSQL table.
package main

import (
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	_ "github.com/lib/pq"
)

func main() {
	db, err := sql.Open("postgres", os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	for {
		if err := processNext(db); err != nil {
			if !errors.Is(err, sql.ErrNoRows) {
				log.Print(err)
			}
			time.Sleep(200 * time.Millisecond)
		}
	}
}

// processNext holds a row lock while it works, so PostgreSQL releases the job after a crash.
func processNext(db *sql.DB) error {
	tx, err := db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()

	var id int64
	var order string
	row := tx.QueryRow("select id, order_id from jobs where not done order by id limit 1 for update skip locked")
	if err := row.Scan(&id, &order); err != nil {
		return err
	}
	if err := charge(order); err != nil {
		return err
	}
	if _, err := tx.Exec("update jobs set done = true where id = $1", id); err != nil {
		return err
	}
	return tx.Commit()
}

func charge(order string) error {
	form := url.Values{"order": {order}}.Encode()
	request, err := http.NewRequest("POST", os.Getenv("PAYMENTS_URL")+"/charges", strings.NewReader(form))
	if err != nil {
		return err
	}
	key := order
	if os.Getenv("BROKEN") != "" {
		key = fmt.Sprint(order, "-", time.Now().UnixNano())
	}
	request.Header.Set("Idempotency-Key", key)
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode >= 300 {
		return fmt.Errorf("cannot charge %s: %s", order, response.Status)
	}
	return nil
}
