<?php
$db = new PDO('mysql:host=db;dbname=shop;charset=utf8mb4', 'shop', 'own', [PDO::ATTR_EMULATE_PREPARES => false]);
while (true) {
    $db->beginTransaction();
    foreach ($db->query('select id, body from jobs order by id limit 1 for update skip locked')->fetchAll() as $job) {
        $db->prepare('insert into ledger (body, at) values (?, now(6))')->execute([$job['body']]);
        $db->prepare('delete from jobs where id = ?')->execute([$job['id']]);
    }
    $db->commit();
    usleep(100_000);
}
