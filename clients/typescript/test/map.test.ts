import assert from "node:assert/strict";
import { test } from "node:test";
import { AquiferError, Client, type Job, MapError, type MapProgress, type Submission } from "aquifer-client";
import { type Endpoint, start, startLink, TOKEN } from "./harness.ts";

const { node, endpoint } = await start();
const client = new Client(node, { token: TOKEN });

function rows(target: Endpoint, n: number): Submission[] {
  return Array.from({ length: n }, (_, i) => target.job({ idempotent_key: String(i), body: String(i) }));
}

/** Responds to each call with its body and some padding, once `before` has resolved for it. */
async function echo(target: Endpoint, padding = "", before = async (_: string) => {}): Promise<void> {
  for (;;) {
    const { body, response } = await target.next();
    before(body).then(() => response.writeHead(body === "1" ? 400 : 200).end(body + padding));
  }
}

async function collect(jobs: AsyncIterable<Job>, into: Job[] = []): Promise<Job[]> {
  for await (const job of jobs) into.push(job);
  return into;
}

const keys = (jobs: Job[]) => jobs.map((job) => Number(job.idempotent_key));

test("a slow first job stalls no others, and a second run repeats no call", async () => {
  const target = endpoint();
  const padding = "x".repeat(500_000); // 30 of these exceed the memory for early results
  let release = () => {};
  const others = new Promise<void>((resolve) => {
    release = resolve;
  });
  echo(target, padding, async (body) => (body === "0" ? others : undefined));
  const reports: MapProgress[] = [];
  const onProgress = (progress: MapProgress) => {
    reports.push(progress);
    if (progress.finished === 30) release();
  };
  const jobs = await collect(client.map(rows(target, 31), { maxUnfinished: 5, onProgress }));
  assert.ok(jobs.length === 31 && jobs.every((job, i) => job.result?.body === i + padding));
  assert.deepEqual(reports.at(-1), { submitted: 31, finished: 31, failed: 1, retrying: undefined });
  assert.equal(Math.max(...reports.map((p) => p.submitted - p.finished)), 5);
  assert.deepEqual(keys(await collect(client.map(rows(target, 31)))), keys(jobs));
  assert.equal(target.count, 31);
});

test("an unordered map reads lazily, and closes its input when the loop is left", async () => {
  const target = endpoint();
  echo(target);
  let read = 0;
  let closed = false;
  async function* input() {
    try {
      for (;;) yield target.job({ idempotent_key: String(read), delay_ms: read++ ? 0 : 3_600_000 });
    } finally {
      closed = true;
    }
  }
  for await (const job of client.map(input(), { ordered: false, maxUnfinished: 3 })) {
    assert.notEqual(job.idempotent_key, "0");
    break;
  }
  assert.deepEqual([read, closed], [3, true]);
});

test("an error names its position, after the earlier results", async () => {
  const target = endpoint();
  echo(target);
  const changes = { method: { method: "" }, "1048576": { body: "x".repeat(2 << 20) }, payload_mismatch: {} };
  for (const [message, change] of Object.entries(changes)) {
    if (message === "payload_mismatch") await client.submit(target.job({ idempotent_key: "2" }));
    const jobs: Job[] = [];
    const input = rows(target, 4).map((job, i) => (i === 2 ? { ...job, ...change } : job));
    const expected = (e: unknown) => e instanceof MapError && e.position === 2 && e.message.includes(message);
    await assert.rejects(collect(client.map(input), jobs), expected);
    assert.deepEqual(keys(jobs), [0, 1]);
  }
});

test("a map waits out a 429 and an outage, and reads large results", async (t) => {
  const small = await start({ AQUIFER_MAX_PENDING_PER_UPSTREAM: "6", AQUIFER_RETRY_AFTER_SECONDS: "1" });
  const target = small.endpoint();
  const link = await startLink(t, small.node);
  const seen = new Set<unknown>();
  let release = () => {};
  const recovered = new Promise<void>((resolve) => {
    release = resolve;
  });
  echo(target, "x".repeat(1 << 20), () => recovered);
  const onProgress = ({ retrying }: MapProgress) => {
    if (retrying) seen.add(retrying instanceof AquiferError ? retrying.status : "down");
    link.down = seen.size === 1;
    if (link.down) link.cut();
    if (seen.size === 2) release();
  };
  const jobs = await collect(new Client(link.url, { token: TOKEN }).map(rows(target, 9), { onProgress }));
  assert.deepEqual([jobs.map((job) => job.result?.body.length), target.count], [Array(9).fill((1 << 20) + 1), 9]);
  assert.deepEqual([...seen], [429, "down"]);
});

test("waits share their requests, and give what a stream gives", async (t) => {
  const target = endpoint();
  const link = await startLink(t, node);
  const shared = new Client(link.url, { token: TOKEN });
  const ids = (await Promise.all(rows(target, 50).map((job) => client.submit(job)))).map((r) => r.job_id);
  const leaving = new AbortController();
  const left = shared.wait(ids[0] ?? "", { signal: leaving.signal });
  leaving.abort(new Error("left"));
  await assert.rejects(left, /left/);
  echo(target);
  const streamed = await Promise.all(ids.map((id) => client.wait(id, { headers: {} })));
  assert.deepEqual(await Promise.all(ids.map((id) => shared.wait(id))), streamed);
  assert.deepEqual(link.requests, ["POST /jobs/wait", `GET /jobs/${ids[1]}/stream?observe=true`]);
  await assert.rejects(shared.wait("unknown"), { status: 404 });
});

test("short requests queue for a limited number of connections", async () => {
  let [open, most] = [0, 0];
  const counting: typeof fetch = async (...request) => {
    most = Math.max(most, ++open);
    return fetch(...request).finally(() => open--);
  };
  const limited = new Client(node, { token: TOKEN, fetch: counting });
  await Promise.all(rows(endpoint(), 300).map((job) => limited.batch([{ ...job, delay_ms: 3_600_000 }])));
  assert.equal(most, 128);
});

test("an abort ends a map whose input blocks, and a bad ID fails only its own wait", async () => {
  const target = endpoint();
  echo(target);
  const abort = new AbortController();
  const blocked = {
    [Symbol.asyncIterator]: () => ({ next: () => new Promise<never>(() => abort.abort(new Error("left"))) }),
  };
  await assert.rejects(collect(client.map(blocked, { signal: abort.signal })), /left/);
  const { job_id } = await client.submit(target.job());
  const waits = ["x".repeat(70_000), job_id].map((id) => client.wait(id));
  assert.deepEqual(
    (await Promise.allSettled(waits)).map((wait) => wait.status),
    ["rejected", "fulfilled"],
  );
});

test("map goes on after a job that is gone", async () => {
  const target = endpoint();
  echo(target);
  const gone = { job_id: "01".repeat(16), status: "completed", duplicate: true, job_gone: true };
  const evicting: typeof fetch = async (url, init) => {
    const response = await fetch(url, init);
    if (!String(url).endsWith("/jobs/batch")) return response;
    const body = (await response.json()) as { results: unknown[] };
    body.results[1] = { http_status: 200, response: gone };
    return Response.json(body);
  };
  const jobs = await collect(new Client(node, { token: TOKEN, fetch: evicting }).map(rows(target, 3)));
  assert.deepEqual(keys(jobs), [0, 1, 2]);
  assert.deepEqual(
    jobs.map((job) => job.job_gone),
    [undefined, true, undefined],
  );
});

test("rows are sent while the input pauses", async () => {
  const target = endpoint();
  const all = rows(target, 4);
  async function* input() {
    yield* all.slice(0, 3);
    for (let i = 0; i < 3; i++) (await target.next()).response.end();
    echo(target);
    yield* all.slice(3);
  }
  assert.deepEqual(keys(await collect(client.map(input()))), [0, 1, 2, 3]);
  assert.equal(target.count, 4);
});
