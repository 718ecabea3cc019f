// What the Node.js sites share. feed.py describes the messages.
import { appendFileSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";

export const server = createServer((request, response) => {
  const { pathname } = new URL(request.url ?? "", "http://site.test");
  if (pathname === "/") {
    response.setHeader("Content-Type", "text/html").end(readFileSync("public/index.html"));
  } else if (pathname === "/page.js") {
    response.setHeader("Content-Type", "text/javascript").end(readFileSync("public/page.js"));
  } else {
    response.writeHead(404).end();
  }
}).listen(Number(process.argv[2]), "127.0.0.1");

export async function* seconds(): AsyncGenerator<number> {
  for (let second = Math.ceil(Date.now() / 1000); ; second++) {
    await sleep(Math.max(0, second * 1000 - Date.now()));
    yield second;
  }
}

export function record(text: string): void {
  appendFileSync("received", `${text}\n`);
}
