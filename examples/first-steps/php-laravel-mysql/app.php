<?php
// Sets up Laravel's queue without the rest of the framework, and defines the job.

use Illuminate\Container\Container;
use Illuminate\Contracts;
use Illuminate\Database\Capsule\Manager as Database;

foreach (['Bus', 'Database', 'Events', 'Queue'] as $component) {
    require_once "Illuminate/$component/autoload.php";
}

class ShipOrder implements Contracts\Queue\ShouldQueue
{
    public function __construct(public string $order) {}

    public function handle(): void
    {
        Database::table('shipments')->insertOrIgnore(['order_id' => $this->order]);
    }
}

$app = Container::getInstance();
$app->instance(Contracts\Container\Container::class, $app);
$app->instance('events', new Illuminate\Events\Dispatcher($app));
$app->instance(Contracts\Bus\Dispatcher::class, new Illuminate\Bus\Dispatcher($app));

$database = new Database($app);
$database->addConnection(['driver' => 'mysql', 'host' => '127.0.0.1', 'database' => 'shop', 'username' => 'shop', 'password' => 'secret']);
$database->setAsGlobal();
$app->instance('db', $database->getDatabaseManager());

$queue = new Illuminate\Queue\Capsule\Manager($app);
$queue->addConnection(['driver' => 'database', 'table' => 'jobs', 'queue' => 'default', 'retry_after' => 90]);
