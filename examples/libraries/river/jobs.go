package main

import (
	"context"
	"os/signal"
	"syscall"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
)

type ShipOrder struct{ Order }

func (ShipOrder) Kind() string { return "ship-order" }

func migrate(ctx context.Context, pool *pgxpool.Pool) error {
	migrator, err := rivermigrate.New(riverpgxv5.New(pool), nil)
	if err != nil {
		return err
	}
	if _, err := migrator.Migrate(ctx, rivermigrate.DirectionUp, nil); err != nil {
		return err
	}
	_, err = pool.Exec(ctx, schema)
	return err
}

func runAPI(pool *pgxpool.Pool) error {
	jobs, err := river.NewClient(riverpgxv5.New(pool), &river.Config{})
	if err != nil {
		return err
	}
	return serveOrders(func(ctx context.Context, order Order) error {
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			if _, err := tx.Exec(ctx, "insert into orders (reference) values ($1) on conflict do nothing", order.Reference); err != nil {
				return err
			}
			// With the default of 25 attempts, a declined payment would be retried for weeks.
			_, err := jobs.InsertTx(ctx, tx, ShipOrder{order}, &river.InsertOpts{MaxAttempts: 6})
			return err
		})
	})
}

func runWorker(ctx context.Context, pool *pgxpool.Pool) error {
	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(ctx context.Context, job *river.Job[ShipOrder]) error {
		return ship(ctx, pool, job.Args.Order)
	}))
	// A crash uses up an attempt of every job in flight.
	maxWorkers := 1
	if isBroken {
		maxWorkers = 10
	}
	jobs, err := river.NewClient(riverpgxv5.New(pool), &river.Config{
		Queues:  map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: maxWorkers}},
		Workers: workers,
	})
	if err != nil {
		return err
	}
	shutdown, cancel := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	defer cancel()
	if err := jobs.Start(ctx); err != nil {
		return err
	}
	<-shutdown.Done()
	return jobs.Stop(ctx)
}
