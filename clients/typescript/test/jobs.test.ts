import assert from "node:assert/strict";
import { test } from "node:test";
import { AquiferError, Client, type JobEvent } from "aquifer-client";
import { start, startLink, TOKEN } from "./harness.ts";

const { node, endpoint } = await start();
const client = new Client(node, { token: TOKEN });

async function names(events: AsyncIterable<JobEvent>): Promise<string[]> {
  const seen: string[] = [];
  for await (const { event } of events) if (event !== "position") seen.push(event);
  return seen;
}

test("a job is submitted once, awaited and read", async () => {
  const target = endpoint();
  const job = target.job({ body: { amount: 12 }, headers: { "X-Trace": 7 } });
  const { job_id } = await client.submit(job);
  const outcome = client.wait(job_id);
  const { request, body, response } = await target.next();
  assert.deepEqual([body, request.headers["x-trace"]], ['{"amount":12}', "7"]);
  response.writeHead(201).end("créé\u2028");

  const { status, response_status, body: result } = await outcome;
  assert.deepEqual([status, response_status, result], ["completed", 201, "créé\u2028"]);
  assert.equal((await client.get(job_id)).result?.body, result);
  assert.deepEqual(await client.submit(job), { job_id, status: "completed", duplicate: true });
});

test("an open stream gets a body that is larger than the stored result", async () => {
  const target = endpoint();
  const { job_id } = await client.submit(target.job());
  const large = "é".repeat(500_000);
  let last: JobEvent | undefined;
  for await (last of client.events(job_id)) if (last.event === "queued") (await target.next()).response.end(large);
  assert.ok(last?.event === "completed" && last.data.body === large);
});

test("an error has the node's status and message", async () => {
  const job = endpoint().job({ method: "" });
  await assert.rejects(client.submit(job), { name: "AquiferError", status: 400, message: "method is required" });
  await assert.rejects(client.get("no/such?job"), { status: 404 });
  await assert.rejects(client.wait("0".repeat(32)), { status: 404 });
  await assert.rejects(new Client(node, { token: "" }).submit(job), { status: 401, message: /token is required/ });
});

test("the token defaults to AQUIFER_TOKEN", async () => {
  process.env.AQUIFER_TOKEN = TOKEN;
  await assert.rejects(new Client(node).get("0".repeat(32)), { status: 404 });
});

test("a gateway's error has its status and Retry-After", async () => {
  const target = endpoint();
  target.next().then(({ response }) => response.writeHead(503, { "Retry-After": "7" }).end("<html>"));
  await assert.rejects(new Client(target.url).get("1"), { status: 503, retryAfterSeconds: 7, body: undefined });
});

test("bad arguments are rejected", async () => {
  for (const url of ["localhost:8080", "ftp://node", "http://", "http://node/?a=b"]) {
    assert.throws(() => new Client(url), /url must be/);
  }
  for (const id of ["", ".."]) await assert.rejects(client.get(id), /id must be/);
  await assert.rejects(new Client(node, { reconnectTimeoutMs: -1 }).wait("1".repeat(32)), /reconnectTimeoutMs must be/);
});

test("a batch has a receipt or an error for each job", async () => {
  const target = endpoint();
  const [accepted, rejected] = await client.batch([target.job({ delay_ms: 60_000 }), target.job({ method: "" })]);
  assert.equal(accepted?.status, "queued");
  assert.ok(rejected instanceof AquiferError);
  assert.deepEqual([rejected.status, rejected.message], [400, "method is required"]);
  await assert.rejects(client.batch([]), { status: 400 });
});

test("a cancelled job fails, and a completed job cannot be cancelled", async () => {
  const target = endpoint();
  const { job_id } = await client.submit(target.job({ delay_ms: 60_000 }));
  assert.equal((await client.cancel(job_id)).reason, "cancelled");
  assert.deepEqual(await client.wait(job_id), { job_id, status: "failed", reason: "cancelled" });

  const done = await client.submit(target.job());
  (await target.next()).response.end();
  await client.wait(done.job_id);
  await assert.rejects(client.cancel(done.job_id), { status: 409 });
});

test("events continue after a cut, each once", async (t) => {
  const [target, link] = [endpoint(), await startLink(t, node)];
  const { job_id } = await client.submit(target.job());
  const { response } = await target.next();
  const events = new Client(link.url, { token: TOKEN }).events(job_id);
  assert.equal((await events.next()).value?.event, "queued");
  const dispatching = (await events.next()).value;
  assert.equal(dispatching?.event, "dispatching");
  link.cut();
  response.end("done");
  assert.deepEqual(await names(events), ["completed"]);
  assert.equal(link.requests.length, 2);

  assert.deepEqual(await names(client.events(job_id, { lastEventId: dispatching.id })), ["completed"]);
  assert.deepEqual(await names(client.events(job_id, { lastEventId: "4" })), []);
});

test("wait gives up on an unreachable node", async (t) => {
  const link = await startLink(t, node);
  link.down = true;
  await assert.rejects(new Client(link.url, { reconnectTimeoutMs: 100 }).wait("1".repeat(32)), TypeError);
});

test("a signal ends the events and leaves the job", async () => {
  const { job_id } = await client.submit(endpoint().job({ delay_ms: 60_000 }));
  const controller = new AbortController();
  const events = client.events(job_id, { signal: controller.signal });
  await events.next();
  controller.abort(new Error("enough"));
  await assert.rejects(names(events), /enough/);
  assert.equal((await client.get(job_id)).status, "queued");
});
