// Runs the README's examples, which .ci/client-typescript extracts into readme/, with local addresses in place of theirs.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { type TestContext, test } from "node:test";
import { format } from "node:util";
import { Client } from "aquifer-client";
import { aquifer, SECRET, start, startSite } from "./harness.ts";

const sink = await aquifer(["sink", "--listen", "127.0.0.1:0"]);
const { node, endpoint } = await start({
  AQUIFER_API_TOKENS: "",
  AQUIFER_WS_DEFAULT_UPSTREAM: sink.replace("http", "ws"),
});
const { site, backend } = await startSite();
Object.assign(process.env, { OPENAI_API_KEY: "sk-test", WEBHOOK_SECRET: SECRET });
const folder = new URL("readme/", import.meta.url);
const remaining = new Set(readdirSync(folder));

/** Runs the example under a heading, and returns its exports and a function that returns its output. */
async function run<Exports>(t: TestContext, heading: string, addresses: Record<string, string> = {}) {
  const file = new URL(`${heading}.ts`, folder);
  remaining.delete(`${heading}.ts`);
  let source = readFileSync(file, "utf8");
  for (const [from, to] of Object.entries({ ...addresses, "http://localhost:8080": node })) {
    source = source.replaceAll(from, to);
  }
  assert.doesNotMatch(source, /https?:\/\/(?!127\.0\.0\.1:)/);
  writeFileSync(file, source);
  const log = t.mock.method(console, "log", () => {});
  const exports: Exports = await import(file.href);
  return { exports, output: () => log.mock.calls.map((call) => format(...call.arguments)) };
}

test("Resume an SDK's calls", async (t) => {
  const target = endpoint();
  target.next().then(({ response }) => {
    response.writeHead(200, { "Content-Type": "text/event-stream" });
    response.end('data: {"choices":[{"delta":{"content":"Hi"}}]}\n\ndata: [DONE]\n\n');
  });
  const { output } = await run(t, "Resume an SDK's calls", { "/via/openai": `/via/mock${target.path}` });
  assert.deepEqual(output(), ["Hi"]);
});

test("Read a response as it arrives", async (t) => {
  const target = endpoint();
  target.next().then(({ response }) => response.end("report"));
  const { output } = await run(t, "Read a response as it arrives", { "https://api.example.com": target.url });
  assert.equal(output().join(""), "report");
});

test("Run many calls", async (t) => {
  const target = endpoint();
  for (const _ of [1, 2, 3]) target.next().then(({ request, response }) => response.end(request.url?.at(-1)));
  const { output } = await run(t, "Run many calls", { "https://api.example.com": target.url });
  assert.deepEqual(output(), ["completed 1", "completed 2", "completed 3"]);
});

test("Jobs", async (t) => {
  const target = endpoint();
  target.next().then(({ response }) => response.end("charged"));
  const { output } = await run(t, "Jobs", { "https://api.example.com": target.url });
  assert.deepEqual(output(), ["200 charged"]);
});

test("Webhooks", async (t) => {
  const { exports, output } = await run<{ POST(request: Request): Promise<Response> }>(t, "Webhooks");
  const [target, receiver] = [endpoint(), endpoint()];
  const { job_id } = await new Client(node).submit(target.job({ webhook_url: receiver.url }));
  (await target.next()).response.end();
  const { request, body } = await receiver.next();
  const headers = request.headers as Record<string, string>;
  const post = (body: string) => exports.POST(new Request(receiver.url, { method: "POST", headers, body }));
  assert.deepEqual([(await post(body)).status, (await post("{}")).status], [204, 401]);
  assert.deepEqual(output(), [`${job_id} completed`]);
});

test("Resume a site's WebSockets", async (t) => {
  backend.on("connection", (socket) => socket.on("message", (data) => socket.send(`${data} back`)));
  const { exports, output } = await run<{ socket: EventTarget }>(t, "Resume a site's WebSockets", {
    "wss://chat.example.com": site,
  });
  await once(exports.socket, "close");
  assert.deepEqual(output(), ["hello back"]);
});

test("WebSocket sessions", async (t) => {
  const { output } = await run(t, "WebSocket sessions");
  assert.deepEqual(output(), ["{ text: 'hello' }"]);
});

test("Write into a session", async (t) => {
  const { output } = await run(t, "Write into a session");
  assert.deepEqual(output(), ["append:export-7"]);
});

test("every example has run", () => assert.deepEqual([...remaining], []));
