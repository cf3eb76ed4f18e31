module pack

go 1.27.0

require github.com/go-redis/redis/v8 v8.11.5
