// Enqueues a task for the order in the argument. Without an argument, runs the worker.
package main

import (
	"context"
	"log"
	"os"

	"github.com/go-redis/redis/v8"
	"github.com/hibiken/asynq"
)

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	options, err := redis.ParseURL(os.Getenv("REDIS_URL"))
	if err != nil {
		return err
	}
	broker := asynq.RedisClientOpt{Addr: options.Addr, Username: options.Username, Password: options.Password, DB: options.DB}
	if len(os.Args) > 1 {
		_, err := asynq.NewClient(broker).Enqueue(asynq.NewTask("pack-order", []byte(os.Args[1])))
		return err
	}
	store := redis.NewClient(options)
	pack := func(ctx context.Context, task *asynq.Task) error {
		return store.SAdd(ctx, "packed", task.Payload()).Err()
	}
	return asynq.NewServer(broker, asynq.Config{}).Run(asynq.HandlerFunc(pack))
}
