<?php
$milliseconds = ['/page' => 50, '/search' => 500];
usleep(1000 * ($milliseconds[parse_url($_SERVER['REQUEST_URI'], PHP_URL_PATH)] ?? 0));
echo 'page';
