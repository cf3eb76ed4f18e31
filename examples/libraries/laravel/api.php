<?php
require 'app.php';

$reference = json_decode(file_get_contents('php://input'))->reference;
database()->table('orders')->insertOrIgnore(['reference' => $reference]);
$queue->getConnection()->push(new ShipOrder($reference));
http_response_code(202);
