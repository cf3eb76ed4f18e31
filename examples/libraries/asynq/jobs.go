package main

import (
	"context"
	"encoding/json"

	"github.com/hibiken/asynq"
	"github.com/jackc/pgx/v5/pgxpool"
)

const shipOrder = "ship-order"

var broker = asynq.RedisClientOpt{Addr: "localhost:6379"}

func migrate(ctx context.Context, pool *pgxpool.Pool) error {
	_, err := pool.Exec(ctx, schema)
	return err
}

func runAPI(pool *pgxpool.Pool) error {
	jobs := asynq.NewClient(broker)
	defer jobs.Close()
	return serveOrders(func(ctx context.Context, order Order) error {
		payload, err := json.Marshal(order)
		if err != nil {
			return err
		}
		// Enqueue even if the order exists, because an earlier request may have failed after the insert.
		if _, err := pool.Exec(ctx, "insert into orders (reference) values ($1) on conflict do nothing", order.Reference); err != nil {
			return err
		}
		// With the default of 25 retries, a declined payment would be retried for weeks.
		_, err = jobs.EnqueueContext(ctx, asynq.NewTask(shipOrder, payload), asynq.MaxRetry(5))
		return err
	})
}

func runWorker(pool *pgxpool.Pool) error {
	handlers := asynq.NewServeMux()
	handlers.HandleFunc(shipOrder, func(ctx context.Context, task *asynq.Task) error {
		var order Order
		if err := json.Unmarshal(task.Payload(), &order); err != nil {
			return err
		}
		return ship(ctx, pool, order)
	})
	return asynq.NewServer(broker, asynq.Config{Concurrency: 10}).Run(handlers)
}
