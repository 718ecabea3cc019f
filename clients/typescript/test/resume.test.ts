import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { type TestContext, test } from "node:test";
import { gzipSync } from "node:zlib";
import { AquiferError, Client, type ResumingFetchOptions, resumingFetch } from "aquifer-client";
import { start, startLink, TOKEN } from "./harness.ts";

const { node, endpoint } = await start();
const client = new Client(node, { token: TOKEN });
const credentials = { Authorization: "Bearer sk-test", "X-Aqueduct-Token": TOKEN };

/** Returns a target, a link to the node, and a function that calls the target through both. */
async function setUp(t: TestContext, options?: ResumingFetchOptions) {
  const [target, link, send] = [endpoint(), await startLink(t, node), resumingFetch(options)];
  const call = (init: RequestInit = {}, headers: Record<string, string> = {}) =>
    send(`${link.url}/via/mock${target.path}`, {
      method: "POST",
      body: "prompt",
      headers: { ...credentials, ...headers },
      ...init,
    });
  /** Makes a call whose response has started with "one". */
  const open = async (init?: RequestInit, headers?: Record<string, string>) => {
    const pending = call(init, headers);
    const served = await target.next();
    served.response.write("one");
    const response = await pending;
    const id = response.headers.get("X-Aqueduct-Job-Id") ?? assert.fail("no job ID");
    const body = new BodyReader(response);
    assert.equal(await body.read(3), "one");
    return { served, id, body };
  };
  return { target, link, call, open };
}

class BodyReader {
  readonly reader: ReadableStreamDefaultReader<Uint8Array>;
  /** Everything that was read. */
  text = "";

  constructor(response: Response) {
    this.reader = response.body?.getReader() ?? assert.fail("no body");
  }

  /** Reads ASCII until `text` has at least `length` characters or the body ends, and returns `text`. */
  async read(length = Number.POSITIVE_INFINITY): Promise<string> {
    while (this.text.length < length) {
      const { value } = await this.reader.read();
      if (!value) break;
      this.text += Buffer.from(value).toString();
    }
    return this.text;
  }
}

const failsWithStatus = (status: number) => (error: unknown) =>
  error instanceof TypeError && error.cause instanceof AquiferError && error.cause.status === status;

test("other URLs pass through unchanged", async () => {
  const [init, reply] = [{ method: "POST" }, new Response()];
  for (const url of ["http://via/jobs", "http://node/jobs?next=/via/a", "data:,"]) {
    const inner: typeof fetch = async (...args) => {
      assert.ok(args[0] === url && args[1] === init);
      return reply;
    };
    assert.equal(await resumingFetch({ fetch: inner })(url, init), reply);
  }
});

test("a body continues after each cut, and the target is called once", async (t) => {
  const { target, link, open } = await setUp(t);
  const { served, id, body } = await open();
  link.cut();
  served.response.write("two");
  await body.read(6);
  link.cut();
  served.response.end("three");
  assert.equal(await body.read(), "onetwothree");
  assert.deepEqual(
    link.requests.slice(1),
    [3, 6].map((n) => `GET /jobs/${id}/response?offset=${n}&attempt=1`),
  );
  assert.equal(target.count, 1);
});

test("a call resumes with a credential in its query and a cookie", async (t) => {
  const { target, link } = await setUp(t);
  const headers = { ...credentials, Cookie: "id=ada" };
  const pending = resumingFetch()(`${link.url}/via/mock${target.path}?key=a%2Fb`, { headers });
  const served = await target.next();
  served.response.write("one");
  const body = new BodyReader(await pending);
  await body.read(3);
  link.cut();
  served.response.end("two");
  assert.equal(await body.read(), "onetwo");
});

test("a slow reader loses none of the chunks that were queued at a cut", async (t) => {
  const { link, open } = await setUp(t);
  const { served, body } = await open();
  const large = randomBytes(1_000_000).toString("hex");
  served.response.end(large);
  for (const length of [100_000, 900_000]) {
    await body.read(length);
    link.cut();
    await client.get("none").catch(() => {}); // a round trip, during which the cut reaches the unread body
  }
  assert.ok((await body.read()) === `one${large}`);
});

for (const connection of ["keep-alive", "close"]) {
  for (const encoding of ["identity", "gzip"]) {
    test(`a cut is resumed with ${encoding} and Connection: ${connection}`, async (t) => {
      const { target, link, call } = await setUp(t);
      const extra = `Connection: ${connection}\r\n`;
      link.rewrite = (data) => Buffer.from(data.toString("latin1").replace(/^HTTP.*\r\n/, `$&${extra}`), "latin1");
      const text = randomBytes(100_000).toString("hex");
      const wire = encoding === "gzip" ? gzipSync(text) : Buffer.from(text);
      const pending = call();
      const { response } = await target.next();
      response
        .writeHead(200, encoding === "gzip" ? { "Content-Encoding": "gzip" } : {})
        .write(wire.subarray(0, 50_000));
      const got = await pending;
      assert.equal(got.headers.get("Content-Encoding"), null);
      const body = new BodyReader(got);
      await body.read(1);
      link.cut();
      response.end(wire.subarray(50_000));
      assert.ok((await body.read()) === text);
    });
  }
}

test("a complete gzip body has no stale length, and a truncated one fails", async (t) => {
  const { target, call } = await setUp(t, { reconnectTimeoutMs: 200 });
  const text = randomBytes(1000).toString("hex");
  const respond = async (wire: Buffer) => {
    const pending = call();
    (await target.next()).response
      .writeHead(200, { "Content-Encoding": "gzip", "Content-Length": wire.length })
      .end(wire);
    return pending;
  };
  const complete = await respond(gzipSync(text));
  assert.deepEqual([complete.headers.get("Content-Length"), await complete.text()], [null, text]);
  await assert.rejects((await respond(gzipSync(text).subarray(0, 500))).text(), /cannot be resumed/);
});

test("a coding that fetch does not decode is not requested, and is passed on", async (t) => {
  const { target, call } = await setUp(t);
  const pending = call({}, { "Accept-Encoding": "compress" });
  const { request, response } = await target.next();
  assert.doesNotMatch(request.headers["accept-encoding"] ?? "", /compress/);
  response.writeHead(200, { "Content-Encoding": "compress" }).end("raw");
  const got = await pending;
  assert.deepEqual([got.headers.get("Content-Encoding"), await got.text()], ["compress", "raw"]);
});

test("a cut before the response sends the same request again", async (t) => {
  const form = new FormData();
  form.set("file", new Blob(["content"]));
  for (const init of [{}, { body: form }, { body: new Blob(["content"]).stream(), duplex: "half" as const }]) {
    const { target, link, call } = await setUp(t);
    const pending = call(init);
    const { response } = await target.next();
    link.cut();
    response.writeHead(201, { "X-Request-Id": "r1" }).end("done");
    const got = await pending;
    assert.deepEqual([got.status, got.headers.get("X-Request-Id"), await got.text()], [201, "r1", "done"]);
    assert.deepEqual([target.count, link.requests.length], [1, 2]);
  }
});

test("a Request is accepted, and responses without a job or a body are returned", async (t) => {
  const { target, link, call } = await setUp(t);
  const url = `${link.url}/via/mock${target.path}`;
  const pending = resumingFetch()(new Request(url, { method: "PUT", body: "prompt", headers: credentials }));
  const { request, body, response } = await target.next();
  response.writeHead(204).end();
  assert.deepEqual([request.method, body, (await pending).status, (await pending).url], ["PUT", "prompt", 204, url]);
  assert.equal((await call({}, { "X-Aqueduct-Token": "wrong" })).status, 401);
});

test("each retry of identical calls that timed out joins one of them", async (t) => {
  const { target, call } = await setUp(t);
  const timeout = new AbortController();
  const calls = [0, 1].map(() => call({ signal: timeout.signal }, { "X-Stainless-Retry-Count": "0" }));
  const served = [await target.next(), await target.next()];
  timeout.abort();
  await Promise.all(calls.map((pending) => assert.rejects(pending, { name: "AbortError" })));
  const retries = calls.map(async () => (await call({}, { "X-Stainless-Retry-Count": "1" })).text());
  for (const [i, { response }] of served.entries()) response.end(`call ${i}`);
  assert.deepEqual((await Promise.all(retries)).sort(), ["call 0", "call 1"]);
  assert.equal(target.count, 2);
});

test("a retry after a rejection or a gateway's error keeps the key", async () => {
  for (const [status, expected] of Object.entries({ 429: 1, 504: 1, 409: 2 })) {
    const keys = new Set<string | null>();
    const gateway: typeof fetch = async (_, init) => {
      keys.add(new Headers(init?.headers).get("Idempotency-Key"));
      return new Response(null, { status: Number(status) });
    };
    const send = resumingFetch({ fetch: gateway });
    for (const count of ["0", "1"]) await send(`${node}/via/mock`, { headers: { "X-Stainless-Retry-Count": count } });
    assert.equal(keys.size, expected, status);
  }
});

test("a response waits for an unreachable peer", async () => {
  const replies = [
    Response.json({ error: "a node could not be reached" }, { status: 502, headers: { "Retry-After": "0" } }),
    new Response("one", { headers: { "X-Aqueduct-Upstream-Status": "200", "X-Aqueduct-Attempt": "1" } }),
  ];
  const scripted = new Client("http://node", { fetch: async () => replies.shift() ?? assert.fail("no reply left") });
  assert.equal(await (await scripted.response("7")).text(), "one");
});

test("a job that runs again without a reader is cancelled", async () => {
  const broken = new ReadableStream({ pull: (controller) => controller.error(new TypeError("cut")) });
  const replies = [
    new Response(broken, { headers: { "X-Aqueduct-Job-Id": "7", "X-Aqueduct-Attempt": "1" } }),
    Response.json({ error: "obsolete" }, { status: 409 }),
  ];
  const urls: string[] = [];
  const send = resumingFetch({
    fetch: async (url) => {
      urls.push(String(url));
      return replies.shift() ?? new Response();
    },
  });
  await assert.rejects(new BodyReader(await send("http://node/via/mock")).read(), failsWithStatus(409));
  assert.equal(urls.at(-1), "http://node/jobs/7/cancel");
});

test("a target that breaks off fails the read", async (t) => {
  const { open } = await setUp(t);
  const { served, body } = await open();
  served.response.destroy();
  await assert.rejects(body.read(), failsWithStatus(502));
  assert.equal(body.text, "one");
});

test("an unreachable node fails the read and the next call", async (t) => {
  const { link, open, call } = await setUp(t, { reconnectTimeoutMs: 100 });
  const { body } = await open();
  link.down = true;
  link.cut();
  await assert.rejects(body.read(), { name: "TypeError", message: /cannot be resumed at byte 3/ });
  await assert.rejects(call(), TypeError);
});

test("cancelling or aborting a body cancels the job", async (t) => {
  const { open } = await setUp(t);
  const cancelled = await open();
  await cancelled.body.reader.cancel();
  const controller = new AbortController();
  const aborted = await open({ signal: controller.signal });
  const reading = aborted.body.read();
  controller.abort(new Error("enough"));
  await assert.rejects(reading, /enough/);
  for (const { served, id } of [cancelled, aborted]) {
    await served.closed;
    assert.deepEqual(await client.wait(id).then((o) => o.status === "failed" && o.reason), "cancelled");
  }
});

test("a body that ends just after it was closed is not cancelled", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const urls: string[] = [];
  const headers = { "X-Aqueduct-Job-Id": "1", "X-Aqueduct-Attempt": "1" };
  const inner: typeof fetch = async (url) => {
    urls.push(String(url));
    return new Response("last event", { headers });
  };
  await (await resumingFetch({ fetch: inner })("http://node/via/a")).body?.cancel();
  await new Promise(setImmediate);
  t.mock.timers.tick(1000);
  await new Promise(setImmediate);
  assert.deepEqual(urls, ["http://node/via/a"]);
});

test("a call with the caller's key outlives its body", async (t) => {
  const { link, open, call } = await setUp(t);
  const { served, body } = await open({}, { "Idempotency-Key": "mine" });
  await body.reader.cancel();
  const again = await call({}, { "Idempotency-Key": "mine" });
  served.response.end("two");
  assert.equal(await again.text(), "onetwo");
  assert.equal(served.request.headers["idempotency-key"], "mine");
  assert.equal(link.requests.length, 2);
});

test("a queued job's response is read as it arrives, across a cut", async (t) => {
  const { target, link } = await setUp(t);
  const { job_id } = await client.submit(target.job({ stream_response: true }));
  const pending = new Client(link.url, { token: TOKEN }).response(job_id);
  const { response } = await target.next();
  response.writeHead(201, { "Content-Type": "text/plain" }).write("one");
  const got = await pending;
  assert.deepEqual([got.status, got.headers.get("Content-Type")], [201, "text/plain"]);
  const body = new BodyReader(got);
  await body.read(3);
  link.cut();
  response.end("two");
  assert.equal(await body.read(), "onetwo");
  assert.equal(await (await client.response(job_id)).text(), "onetwo");
});

test("a response needs stream_response, or the API key of the route's call", async (t) => {
  const { target, open } = await setUp(t);
  const { job_id } = await client.submit(target.job({ delay_ms: 60_000 }));
  await assert.rejects(client.response(job_id), { name: "AquiferError", status: 409 });
  const { served, id } = await open();
  served.response.end();
  await assert.rejects(client.response(id), { status: 403 });
  assert.equal(await (await client.response(id, { headers: credentials })).text(), "one");
});

test("a web request that is cut before its response fails, and runs once", async (t) => {
  const { target, link } = await setUp(t);
  const pending = resumingFetch()(`${link.url}/via/web${target.path}`, { method: "POST", headers: credentials });
  const { response } = await target.next();
  link.cut();
  response.end();
  void target.next().then((repeat) => repeat.response.end());
  await assert.rejects(pending, TypeError);
  assert.equal(target.count, 1);
});

test("a web request is sent again after a refused connection", async (t) => {
  const { target, link } = await setUp(t);
  const refused = new TypeError("fetch failed", { cause: { code: "ECONNREFUSED" } });
  let tries = 0;
  const send = resumingFetch({ fetch: (url, init) => (tries++ ? fetch(url, init) : Promise.reject(refused)) });
  void target.next().then(({ response }) => response.end("done"));
  const response = await send(`${link.url}/via/web${target.path}`, { method: "POST", headers: credentials });
  assert.equal(await response.text(), "done");
});

const jobHeaders = { "X-Aqueduct-Job-Id": "7", "X-Aqueduct-Attempt": "1" };
type Reply = (signal: AbortSignal) => Response | Promise<Response>;
const noResponse = (signal: AbortSignal) =>
  new Promise<never>((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
const noBytes: Reply = (signal) =>
  new Response(new ReadableStream({ pull: () => noResponse(signal) }), { headers: jobHeaders });
const whole: Reply = () => new Response("whole", { headers: jobHeaders });
const result: Reply = () => Response.json({}, { headers: { "X-Aqueduct-Lookup": "call" } });

const silences: [name: string, replies: Reply[], outcome: string][] = [
  ["is replaced if the call has a result", [noResponse, result, whole], "whole"],
  ["is replaced if the node has more bytes", [noBytes, noResponse, whole], "whole"],
  ["is replaced while it resumes", [noBytes, whole, noResponse, whole], "whole"],
  ["is kept while the model is quiet", [noBytes], "open"],
  [
    "is kept if the node does not keep the body",
    [noBytes, () => Response.json({ error: "gone" }, { status: 410 })],
    "open",
  ],
  ["is kept if a site responds to the probe", [noResponse, () => new Response("<html>")], "open"],
];
for (const [name, replies, expected] of silences) {
  test(`a silent connection ${name}`, async (t) => {
    t.mock.timers.enable({ apis: ["setTimeout"] });
    const signals: AbortSignal[] = [];
    const inner: typeof fetch = async (_, init) => {
      const [reply, signal] = [replies[signals.length] ?? replies.at(-1), init?.signal];
      assert.ok(reply && signal);
      signals.push(signal);
      return reply(signal);
    };
    let outcome = "open";
    void resumingFetch({ fetch: inner })("http://node/via/a").then(async (response) => {
      outcome = await response.text();
    });
    for (let second = 0; second < 300; second++) {
      await new Promise(setImmediate);
      t.mock.timers.tick(1000);
    }
    assert.deepEqual([outcome, signals[0]?.aborted, signals.length > 1], [expected, expected !== "open", true]);
  });
}
