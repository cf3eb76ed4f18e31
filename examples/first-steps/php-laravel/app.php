<?php
// Sets up Laravel's queue without the rest of the framework, and defines the job.

use Illuminate\Container\Container;
use Illuminate\Contracts;

foreach (['Bus', 'Database', 'Events', 'Queue', 'Redis'] as $component) {
    require_once "Illuminate/$component/autoload.php";
}

class ShipOrder implements Contracts\Queue\ShouldQueue
{
    public function __construct(public string $order) {}

    public function handle(): void
    {
        $database = new Illuminate\Database\Capsule\Manager();
        $database->addConnection(['driver' => 'pgsql', 'url' => getenv('DATABASE_URL')]);
        $database->getConnection()->table('shipments')->insertOrIgnore(['order_id' => $this->order]);
    }
}

$app = Container::getInstance();
$app->instance(Contracts\Container\Container::class, $app);
$app->instance('events', new Illuminate\Events\Dispatcher($app));
$app->instance(Contracts\Bus\Dispatcher::class, new Illuminate\Bus\Dispatcher($app));
$app->instance('redis', new Illuminate\Redis\RedisManager($app, 'phpredis', ['default' => ['url' => getenv('REDIS_URL')]]));

$queue = new Illuminate\Queue\Capsule\Manager($app);
$queue->addConnection(['driver' => 'redis', 'queue' => 'default', 'retry_after' => 90]);
