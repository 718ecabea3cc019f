// Concurrent calls of submit share their requests, and each gets what it would get alone.

import assert from "node:assert/strict";
import { getEventListeners, once } from "node:events";
import { test } from "node:test";
import { AquiferError, type CallOptions, Client, type Receipt, type Submission } from "aquifer-client";
import { start, TOKEN } from "./harness.ts";

const MAX_OPEN = 8;
const direct = fetch;
const { node, endpoint } = await start();
const small = await start({ AQUIFER_MAX_BODY_BYTES: "4096", AQUIFER_IDEMPOTENCY_STRICT: "true" });

type Row = Partial<Submission> & { options?: CallOptions };

/** Makes concurrent calls on one client, whose requests go to a node unless `onBatch` responds. */
class Burst {
  readonly client: Client;
  readonly #job = endpoint().job({ idempotent_key: "k", delay_ms: 3_600_000 });
  requests = 0;
  batches: { keys: unknown[]; headers: Headers }[] = [];
  onBatch: (signal: AbortSignal) => Response | undefined | Promise<undefined> = () => undefined;

  constructor(url = node, ownFetch = false) {
    const gateway: typeof fetch = async (to, init) => {
      this.requests++;
      if (String(to).endsWith("/jobs/batch")) {
        const keys = JSON.parse(String(init?.body)).jobs.map((job: Submission) => job.idempotent_key);
        this.batches.push({ keys, headers: new Headers(init?.headers) });
        return (await this.onBatch(init?.signal ?? assert.fail())) ?? direct(to, init);
      }
      const response = await direct(to, init);
      const headers = [...response.headers, ["X-Aquifer-Cluster-Owner", "node-1"]] as [string, string][];
      return new Response(response.body, { status: response.status, headers });
    };
    globalThis.fetch = gateway;
    this.client = new Client(url, { token: TOKEN, fetch: ownFetch ? gateway : undefined });
  }

  get shared(): unknown[][] {
    return this.batches.map((batch) => batch.keys);
  }

  /** Submits the rows while MAX_OPEN others are open, and returns the receipt or the error of each. */
  async run(rows: Row[], first: Row = {}): Promise<unknown[]> {
    [this.requests, this.batches] = [0, []];
    const others = Array.from({ length: MAX_OPEN }, (_, i) => ({ ...first, idempotent_key: `first-${i}` }));
    return (await Promise.all([...others, ...rows].map((row) => this.submit(row)))).slice(MAX_OPEN);
  }

  submit({ options, ...fields }: Row): Promise<unknown> {
    return this.client.submit({ ...this.#job, ...fields }, options).catch((error) => error);
  }
}

function rows(length: number, fields: Row = {}): Row[] {
  return Array.from({ length }, (_, i) => ({ ...fields, idempotent_key: i }));
}

function assertNew(...receipts: unknown[]): void {
  for (const receipt of receipts) assert.deepEqual(Object.keys(receipt as object), ["job_id", "status"]);
}

test("waiting calls share a request", async () => {
  const b = new Burst();
  let receipts: Receipt[] = [];
  // No round leaves a request counted as open.
  for (let round = 0; round <= MAX_OPEN; round++) {
    receipts = (await b.run(rows(3))) as Receipt[];
    assert.deepEqual([b.shared, b.requests], [[[0, 1, 2]], MAX_OPEN + 1]);
  }
  const jobs = await Promise.all(receipts.map((receipt) => b.client.get(receipt.job_id)));
  assert.equal(jobs.map((job) => job.idempotent_key).join(), "0,1,2");
});

test("a single waiting call is sent alone", async () => {
  const b = new Burst();
  assertNew(...(await b.run(rows(1))));
  assert.deepEqual(b.shared, []);
});

test("repeats and errors stay with their job", async () => {
  const b = new Burst();
  const jobs = [{}, {}, { body: "other" }, { idempotent_key: "invalid", url: "" }, { idempotent_key: "last" }];
  const [first, repeat, other, error, last] = await b.run(jobs);
  assert.equal(b.shared.length, 1);
  assertNew(first, last);
  assert.deepEqual(repeat, { ...(first as Receipt), duplicate: true });
  assert.deepEqual([repeat, other, error], await Promise.all(jobs.slice(1, 4).map((job) => b.submit(job))));
});

test("a rejection has the fields of a lone call", async () => {
  const b = new Burst(small.node);
  const [, error] = await b.run([{}, { body: "other" }]);
  assert.deepEqual([(error as AquiferError).status, b.requests], [422, MAX_OPEN + 1]);
  assert.deepEqual(error, await b.submit({ body: "other" }));
});

test("an overload keeps its reason, and a 503 is tried alone", async () => {
  const b = new Burst();
  const full = { error: "full", limit_reason: "upstream_backlog" };
  const results = [
    { http_status: 429, retry_after_seconds: 7, response: full },
    { http_status: 503, response: { error: "not submitted" } },
  ];
  b.onBatch = () => Response.json({ results });
  const [error, held] = await b.run(rows(2, { order_key: "o" }));
  assert.deepEqual(error, new AquiferError(429, full, 7));
  assertNew(held);
});

test("an invalid member does not reject the job after its group", async () => {
  const b = new Burst();
  const [member, after] = await b.run([{ idempotent_key: 0, group: "g", url: "" }, { after: "g" }]);
  assert.deepEqual([b.shared, (member as AquiferError).status], [[[0, "k"]], 400]);
  assertNew(after);
});

test("a batch that is too large fails only a job that is", async () => {
  const b = new Burst(small.node);
  const [error, ...receipts] = await b.run([{ body: "x".repeat(5000) }, ...rows(3, { body: "x".repeat(2000) })]);
  assert.deepEqual([b.shared.length, (error as AquiferError).status], [1, 413]);
  assert.deepEqual(error, await b.submit({ body: "x".repeat(5000) }));
  assertNew(...receipts);
});

test("the jobs of a rejected batch are sent alone", async () => {
  for (const status of [403, 404, 429, 503]) {
    const b = new Burst();
    b.onBatch = () => new Response(null, { status });
    assertNew(...(await b.run(rows(3))));
    assert.equal(b.shared.length, 1);
  }
});

test("the header Idempotency-Key supplies a job's idempotency key", async () => {
  const b = new Burst();
  const options = { headers: { "Idempotency-Key": "header" } };
  const [receipt] = await b.run([{ idempotent_key: "", options }, { options }], { options });
  assert.equal(b.shared.length, 1);
  assert.equal((await b.client.get((receipt as Receipt).job_id)).idempotent_key, "header");
});

test("a failed request fails each call, and is not repeated", async () => {
  const b = new Burst();
  b.onBatch = () => Promise.reject(new TypeError("reset"));
  assert.deepEqual(await b.run(rows(2)), Array(2).fill(new TypeError("reset")));
  b.onBatch = () => new Response(null, { status: 502, headers: { "Retry-After": "3" } });
  assert.deepEqual(await b.run(rows(2)), Array(2).fill(new AquiferError(502, undefined, 3)));
  assert.equal(b.requests, MAX_OPEN + 1);
});

test("batches are small, and large jobs go alone", async () => {
  const b = new Burst();
  assertNew(...(await b.run([{ body: "x".repeat(31_000) }, ...rows(5, { body: "x".repeat(30_000) })])));
  assert.deepEqual(b.shared.map(String), ["0,1", "2,3"]);
});

test("calls share only with the same headers", async () => {
  const b = new Burst();
  const options = { headers: { "X-Aqueduct-Durability": "flush" } };
  assertNew(...(await b.run([...rows(2, { options }), {}], { options })));
  assert.deepEqual([b.shared, b.batches[0]?.headers.get("X-Aqueduct-Durability")], [[[0, 1]], "flush"]);
});

test("a batch of one user asks for the owner", async () => {
  const b = new Burst();
  const hints = [];
  for (const other of [{}, { user_id: "other" }, { idempotency_scope: "shared" }] as const) {
    await b.run([...rows(1), other]);
    hints.push(b.batches[0]?.headers.get("X-Aquifer-Prefer-Node"));
  }
  assert.deepEqual(hints, ["node-1", null, null]);
});

test("aborted calls do not affect the others", async () => {
  const b = new Burst();
  const [early, late] = [new AbortController(), new AbortController()];
  const signals = [early.signal, late.signal, undefined, undefined];
  b.onBatch = () => void late.abort("late");
  const jobs = signals.map((signal, i) => ({ idempotent_key: i, options: { signal } }));
  const results = b.run(jobs, { options: { signal: early.signal } });
  early.abort("early");
  const [waiting, sent, ...others] = await results;
  assert.deepEqual([waiting, sent, b.shared], ["early", "late", [[1, 2, 3]]]);
  assertNew(...others);
});

test("waiting calls add one listener to their signal, and remove it", async () => {
  const b = new Burst();
  const { signal } = new AbortController();
  const results = b.run(rows(20, { options: { signal } }));
  assert.equal(getEventListeners(signal, "abort").length, 1);
  assertNew(...(await results));
  assert.equal(getEventListeners(signal, "abort").length, 0);
});

test("a request ends when all its calls are aborted", async () => {
  const b = new Burst();
  const abort = new AbortController();
  let ended: Promise<unknown> | undefined;
  b.onBatch = (signal) => {
    ended = once(signal, "abort");
    return void abort.abort("left");
  };
  assert.deepEqual(await b.run(rows(2, { options: { signal: abort.signal } })), ["left", "left"]);
  assert.ok(await Promise.race([ended, new Promise((resolve) => setImmediate(resolve))]));
});

test("a client with its own fetch shares no submissions", async () => {
  const burst = new Burst(node, true);
  assertNew(...(await burst.run(rows(5))));
  assert.deepEqual(burst.shared, []);
});
