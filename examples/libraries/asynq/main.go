// A shop that ships its orders with asynq.
package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"

	"github.com/jackc/pgx/v5/pgxpool"
)

//go:embed schema.sql
var schema string

// Order is the body of a request, and the argument of its job.
type Order struct {
	Reference string `json:"reference"`
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: shop migrate|api|worker")
	}
	if err := run(context.Background(), os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, command string) error {
	pool, err := pgxpool.New(ctx, "postgres://shop:shop@localhost:5432/shop?sslmode=disable")
	if err != nil {
		return err
	}
	defer pool.Close()
	switch command {
	case "migrate":
		return migrate(ctx, pool)
	case "api":
		return runAPI(pool)
	case "worker":
		return runWorker(pool)
	default:
		return fmt.Errorf("unknown command %q", command)
	}
}

func serveOrders(place func(context.Context, Order) error) error {
	http.HandleFunc("POST /orders", func(response http.ResponseWriter, request *http.Request) {
		var order Order
		if err := json.NewDecoder(request.Body).Decode(&order); err != nil {
			http.Error(response, "invalid order", http.StatusBadRequest)
			return
		}
		if err := place(request.Context(), order); err != nil {
			log.Printf("cannot place order %s: %v", order.Reference, err)
			http.Error(response, "cannot place the order", http.StatusInternalServerError)
			return
		}
		response.WriteHeader(http.StatusAccepted)
	})
	return http.ListenAndServe(":8080", nil)
}
