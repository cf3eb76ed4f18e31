<?php
require 'app.php';

$queue->getConnection()->push(new ShipOrder(json_decode(file_get_contents('php://input'))->order));
http_response_code(202);
