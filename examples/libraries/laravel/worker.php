<?php
// Runs the loop of `php artisan queue:work`.
require 'app.php';

$handler = new class implements Illuminate\Contracts\Debug\ExceptionHandler {
    public function report(Throwable $error) { error_log($error->getMessage()); }
    public function shouldReport(Throwable $error) { return true; }
    public function render($request, Throwable $error) { throw $error; }
    public function renderForConsole($output, Throwable $error) { throw $error; }
};
$worker = new Illuminate\Queue\Worker($queue->getQueueManager(), $app['events'], $handler, fn () => false);
$options = new Illuminate\Queue\WorkerOptions(backoff: 120, maxTries: 4);
exit($worker->daemon('default', 'default', $options));
