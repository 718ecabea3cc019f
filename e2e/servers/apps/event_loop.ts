import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";

const neverNotified = new Int32Array(new SharedArrayBuffer(4));

createServer(async (request, response) => {
  if (request.url === "/api") {
    await sleep(500);
  } else if (request.url === "/render") {
    Atomics.wait(neverNotified, 0, 0, 100); // blocks the loop without using a core
  }
  response.end("done");
}).listen(Number(process.env.PORT), "127.0.0.1");
