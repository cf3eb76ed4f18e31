package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

var (
	isBroken = os.Getenv("BROKEN") == "1"
	payments = &http.Client{Timeout: 10 * time.Second}
)

func ship(ctx context.Context, pool *pgxpool.Pool, order Order) error {
	if err := charge(ctx, order); err != nil {
		return err
	}
	return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		marked, err := tx.Exec(ctx, "update orders set is_shipped = true where reference = $1 and not is_shipped", order.Reference)
		if err != nil || marked.RowsAffected() == 0 {
			return err
		}
		return takeCopy(ctx, tx)
	})
}

func charge(ctx context.Context, order Order) error {
	key := order.Reference
	if isBroken {
		// Bug: the payment service cannot recognize a second attempt.
		key = rand.Text()
	}
	body, err := json.Marshal(order)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://payments.example.com/charges", bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Idempotency-Key", key)
	response, err := payments.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode >= 300 {
		return fmt.Errorf("the payment service answered %s", response.Status)
	}
	return nil
}

func takeCopy(ctx context.Context, tx pgx.Tx) error {
	if isBroken {
		// Bug: another job can change the stock between the read and the write.
		var copies int
		if err := tx.QueryRow(ctx, "select copies from stock where product = 'book'").Scan(&copies); err != nil {
			return err
		}
		_, err := tx.Exec(ctx, "update stock set copies = $1 where product = 'book'", copies-1)
		return err
	}
	_, err := tx.Exec(ctx, "update stock set copies = copies - 1 where product = 'book'")
	return err
}
