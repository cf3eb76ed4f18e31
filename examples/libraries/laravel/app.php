<?php
// Sets up Laravel's queue without the rest of the framework, and defines the job.

use Illuminate\Container\Container;
use Illuminate\Contracts;

foreach (['Bus', 'Database', 'Events', 'Queue', 'Redis'] as $component) {
    require_once "Illuminate/$component/autoload.php";
}

function database(): Illuminate\Database\Connection
{
    $manager = new Illuminate\Database\Capsule\Manager();
    $manager->addConnection(['driver' => 'pgsql', 'url' => 'postgres://shop:shop@localhost:5432/shop']);
    return $manager->getConnection();
}

class ShipOrder implements Contracts\Queue\ShouldQueue
{
    public function __construct(public string $reference) {}

    public function handle(): void
    {
        $isPaid = $this->charge();
        database()->transaction(function ($database) use ($isPaid) {
            $order = $database->table('orders')->where(['reference' => $this->reference, 'status' => 'new']);
            if ($order->update(['status' => $isPaid ? 'shipped' : 'declined']) && $isPaid) {
                $book = $database->table('stock')->where('product', 'book');
                // Bug: another job can change the stock between the read and the write.
                getenv('BROKEN') ? $book->update(['copies' => $book->value('copies') - 1]) : $book->decrement('copies');
            }
        });
    }

    /** Laravel calls this after the last attempt, also if every attempt has killed the worker. */
    public function failed(): void
    {
        database()->table('orders')->where(['reference' => $this->reference, 'status' => 'new'])->update(['status' => 'failed']);
    }

    /** Returns whether the payment was accepted, and throws an error that is worth a retry. */
    private function charge(): bool
    {
        // Bug: with a random key, the payment service cannot recognize a second attempt.
        $key = getenv('BROKEN') ? bin2hex(random_bytes(16)) : $this->reference;
        @file_get_contents('http://payments.example.com/charges', false, stream_context_create(['http' => [
            'method' => 'POST',
            'header' => ['Content-Type: application/json', "Idempotency-Key: $key"],
            'content' => json_encode(['reference' => $this->reference]),
            'timeout' => 5,
        ]]));
        $status = (int) explode(' ', $http_response_header[0] ?? 'no 500')[1];
        $isTransient = $status >= 500 || in_array($status, [408, 429]);
        return $isTransient ? throw new RuntimeException("the payment has failed with $status") : $status < 400;
    }
}

$app = Container::getInstance();
$app->instance(Contracts\Container\Container::class, $app);
$app->instance('events', new Illuminate\Events\Dispatcher($app));
$app->instance(Contracts\Bus\Dispatcher::class, new Illuminate\Bus\Dispatcher($app));
$app->instance('redis', new Illuminate\Redis\RedisManager($app, 'phpredis', ['default' => ['host' => 'localhost']]));

$queue = new Illuminate\Queue\Capsule\Manager($app);
$queue->addConnection(['driver' => 'redis', 'queue' => 'default', 'retry_after' => 90]);
