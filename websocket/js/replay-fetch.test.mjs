// Tests replayFetch and resumeAnswer. Run with: node --test replay-fetch.test.mjs

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { getEventListeners } from "node:events";
import { test } from "node:test";

import { openPage, RESET, replayFetch, resumeAnswer } from "./fake-network.mjs";

const POST = { method: "POST" };
const JSON_POST = { method: "POST", headers: { "content-type": "application/json" }, body: "{}" };
const PADDED = { "x-aqueduct-stream-padding": "1" };
const sha256 = (text) => createHash("sha256").update(text).digest("hex").slice(0, 32);
const unreachable = (call) => call.fail(new TypeError("unreachable"));

// post sends a request, and waits for a second. f.result becomes the response's text or its error.
async function post(t, init) {
  const f = Object.assign(openPage(t), { stop: new AbortController() });
  f.response = replayFetch("/chat?token=private", { ...POST, signal: f.stop.signal, ...init });
  const finish = (result) => Object.assign(f, { result });
  f.response.then((response) => response.text()).then(finish, finish);
  await f.pass(1000);
  return Object.assign(f, { first: f.request[0] });
}

// streaming is like post, but the first two bytes have arrived.
async function streaming(t, init) {
  const f = await post(t, init);
  f.first.keep().write("é");
  await f.pass();
  return f;
}

test("other requests keep their arguments", (t) => {
  const f = openPage(t);
  for (const args of [
    ["/page"],
    ["/item", { method: "PUT" }],
    ["https://other/chat", POST],
    ["blob:https://site/1", POST],
    ...["X-Amz-Signature", "X-Goog-Signature", "sig", "signature", "aqueduct_stream"].map((name) => [`/upload?${name}=1`, POST]),
    ...[
      { keepalive: true },
      { mode: "no-cors" },
      { integrity: "sha256-1" },
      { body: new ReadableStream() },
      { signal: AbortSignal.abort() },
      { headers: { authorization: "AWS4-HMAC-SHA256 Credential=1" } },
      { headers: { "Signature-Input": "1" } },
      { headers: new Map().entries() },
    ].map((init) => ["/chat", { ...POST, ...init }]),
    [new Request("https://site/chat", { ...JSON_POST, body: new ReadableStream(), duplex: "half" })],
    [new Request("https://site/upload", { ...POST, body: new FormData() })],
  ]) {
    replayFetch(...args);
    assert.deepEqual(f.request.pop().args, args);
    assert.ok(!args[0].bodyUsed);
  }
});

test("a marked request starts at once, with its query and its body", (t) => {
  const f = openPage(t);
  const body = new FormData();
  replayFetch("/chat?design=a%20b+c&d#top", { method: "post", body });
  replayFetch(new Request("https://site/feed", { headers: { accept: "text/event-stream" } }));
  const urls = f.request.map(({ url, id }) => url.href.replace(id, "ID"));
  assert.deepEqual(urls, ["https://site/chat?design=a%20b+c&d&aqueduct_stream=ID", "https://site/feed?aqueduct_stream=ID"]);
  assert.equal(f.request[0].init.body, body);
});

test("a Request is marked with its options and its body", async (t) => {
  const f = openPage(t);
  const request = new Request("https://site/chat", { ...JSON_POST, redirect: "manual" });
  f.on.request = (call) => call.echo(204);
  await replayFetch(request, { cache: "reload", method: undefined });
  const { body, redirect, cache, headers } = f.request[0].init;
  assert.deepEqual([await body.text(), redirect, cache, headers.get("content-type"), request.bodyUsed], ["{}", "manual", "reload", "application/json", true]);
});

test("a response that is not kept stays native, and can be aborted", async (t) => {
  const f = await post(t);
  f.first.echo(201);
  const response = await f.response;
  assert.deepEqual([response === f.first.response, response.url, [...response.headers]], [true, "https://site/chat?token=private", []]);
  f.stop.abort();
  await f.assertClean();
  assert.deepEqual([f.result.name, f.cancel], ["AbortError", []]);
});

test("a path without a node gets no mark for a minute", async (t) => {
  const f = openPage(t);
  for (const [status, pause] of [[503, 0], [200, 0], [200, 60_000], [200, 0]]) {
    f.on.request = (call) => call.respond(status);
    await replayFetch("/elsewhere?a=1", POST);
    await f.pass(pause);
  }
  assert.deepEqual(f.request.map(({ id }) => Boolean(id)), [true, true, false, true]);
});

test("a POST gets no mark if it must evict a cached response", async (t) => {
  const f = openPage(t);
  for (const [control, marked] of [["max-age=0", true], ["max-age=60", false]]) {
    f.on.request = (call) => Object.defineProperty(call.echo(200, { "cache-control": control }).response, "type", { value: "basic" });
    await replayFetch("/items");
    await replayFetch("/items", POST);
    assert.equal(Boolean(f.request.pop().id), marked);
  }
});

test("a broken stream resumes at its offset, and frees the copy", async (t) => {
  const f = await streaming(t, { headers: { authorization: "Bearer 1" } });
  f.on.resume = (call) => call.keep(PADDED).write("").write("\n!").end();
  f.first.fail();
  await f.assertClean();
  const [{ query, secret, init }] = f.resume;
  assert.deepEqual([f.result, f.request.length, sha256(secret), init.headers.authorization], ["é!", 1, f.first.id, "Bearer 1"]);
  assert.deepEqual(query, { node: "n1", offset: "2", pad: "1", next: sha256(f.cancel[0].secret.split(",")[0]) });
  if (AbortSignal.any) assert.deepEqual(getEventListeners(f.stop.signal, "abort"), []);
});

test("lost responses to resumes do not use up the secrets", async (t) => {
  const f = await streaming(t);
  let expected = f.first.id;
  f.on.resume = (call) => {
    if (sha256(call.secret) !== expected) return call.echo(403);
    expected = call.query.next;
    return f.resume.length < 6 ? call.fail() : call.keep().end();
  };
  f.first.fail();
  await f.pass(3000);
  assert.equal(f.result, "é");
});

for (const [name, cut] of [["a cut before the headers", (call) => call.fail()], ["a browser's repeat", (call) => call.keep({ "x-aqueduct-stream-repeat": "true" }, 409)]]) {
  test(`${name} yields the original status and headers`, async (t) => {
    const f = await post(t);
    const headers = { "cache-control": "no-store", "x-aqueduct-stream-original": "status=422&cache-control=&content-encoding=gzip" };
    f.on.resume = (call) => (f.resume.length < 10 ? call.echo(202) : call.keep(headers).write("no").end());
    cut(f.first);
    await f.pass(9000);
    const response = await f.response;
    assert.deepEqual([f.result, response.status, response.url, ...response.headers], ["no", 422, "https://site/chat?token=private", ["content-encoding", "gzip"]]);
    assert.equal(f.resume.pop().query.offset, undefined);
  });
}

for (const [redirect, want] of [["follow", "204 true"], ["manual", "0 false"], ["error", "TypeError"]]) {
  test(`a resumed redirect honours the mode ${redirect}`, async (t) => {
    const f = await post(t, { ...JSON_POST, redirect, headers: { ...JSON_POST.headers, authorization: "Bearer 1" } });
    f.on.resume = (call) => call.keep({ location: "//other/done", "x-aqueduct-stream-original": "status=303" }).end();
    f.on.request = (call) => call.respond(204);
    f.first.fail();
    assert.equal(await f.response.then((r) => `${r.status} ${r.redirected}`, (error) => error.name), want);
    for (const { url, init } of f.request.slice(1)) assert.deepEqual([url.href, init.method, init.body, ...init.headers], ["https://other/done", "GET", null]);
    await f.assertClean();
  });
}

for (const [name, start, respond, attempts] of [
  ["a 404 before any node is known", post, (call) => call.echo(404), 1],
  ["a 409", streaming, (call) => call.echo(409), 1],
  ["a 403", streaming, (call) => call.echo(403), 2],
  ["a 404", streaming, (call) => call.echo(404), 5],
  ["a backend's own page", streaming, (call) => call.respond(200).write("<html>"), 5],
  ["a 200 that is no resume", streaming, (call) => call.echo(200).write("<html>"), 5],
  ["a node's 502", streaming, (call) => call.echo(502), 5],
  ["a front proxy's 502", streaming, (call) => call.respond(502), 30],
  ["a network error", streaming, unreachable, 301],
]) {
  test(`${name} ends a failed connection with its own error`, async (t) => {
    const f = await start(t);
    f.on.resume = respond;
    f.first.fail();
    await f.pass(400_000);
    assert.deepEqual([f.result, f.resume.length, f.request.length], [RESET, attempts, 1]);
    await f.assertClean();
  });

  test(`${name} leaves a silent connection open`, async (t) => {
    const f = await start(t);
    f.on.resume = respond;
    await f.pass(320_000);
    assert.deepEqual([f.result, f.first.init.signal.aborted], [undefined, false]);
  });
}

test("a check that the connection's failure interrupts may spend a secret", async (t) => {
  const f = await streaming(t);
  const steps = [(call) => call.echo(403), () => f.first.fail(), (call) => call.echo(403), (call) => call.keep().end()];
  f.on.resume = (call) => steps.shift()(call);
  await f.pass(10_000);
  assert.equal(f.result, "é");
});

test("a front proxy's rejection reaches the page, and cancels the request", async (t) => {
  const f = await post(t);
  f.first.respond(503).write("busy").end();
  await f.assertClean();
  assert.deepEqual([f.result, f.cancel.length], ["busy", 1]);
});

test("a service worker's offline response counts as a network error", async (t) => {
  const f = await streaming(t);
  navigator.serviceWorker = { controller: {} };
  f.on.resume = (call) => (f.resume.length < 40 ? call.respond(503) : call.keep().end());
  f.first.fail();
  await f.pass(40_000);
  assert.deepEqual([f.result, f.resume[0].init.method], ["é", "POST"]);
});

test("the cancellation of a lost answer outlasts a front proxy's errors, and warns if it fails", async (t) => {
  const f = await streaming(t);
  const warn = t.mock.method(console, "warn", () => {});
  f.on.resume = f.on.cancel = (call) => call.respond(502);
  f.first.fail();
  await f.pass(90_000);
  assert.deepEqual([f.cancel.at(-1).at - f.cancel[0].at, warn.mock.callCount()], [51_000, 1]);
});

test("a 410 ends a silent connection", async (t) => {
  const f = await streaming(t);
  f.on.resume = (call) => call.echo(410);
  await f.pass(10_000);
  assert.deepEqual([f.result.name, f.first.init.signal.aborted], ["TypeError", true]);
});

test("resumed connections that break at once are misses", async (t) => {
  const f = await streaming(t);
  f.on.resume = (call) => call.keep().fail();
  f.first.fail();
  await f.pass(4000);
  assert.deepEqual([f.result, f.resume.length], [RESET, 5]);
});

test("the checks of a silent stream back off, and a page that wakes up checks at once", async (t) => {
  const f = await streaming(t);
  const start = f.now;
  f.on.resume = (call) => call.keep(PADDED).write("\n");
  await f.pass(115_000);
  f.dispatch("online");
  await f.pass();
  assert.deepEqual(f.resume.map(({ at }) => (at - start) / 1000), [10, 30, 70, 110, 115]);
  assert.deepEqual([f.first, ...f.resume].map(({ init }) => init.signal.aborted), [true, true, true, true, true, false]);
});

test("data on the first connection ends a check", async (t) => {
  const f = await streaming(t);
  await f.pass(10_000);
  f.first.write("!").end();
  f.resume[0].keep().write("!").end();
  await f.assertClean();
  assert.equal(f.result, "é!");
});

test("a page that has slept for an hour still makes a few attempts", async (t) => {
  const f = await streaming(t);
  f.on.resume = unreachable;
  f.first.fail();
  await f.pass(10_000);
  f.now += 3_600_000;
  await f.pass(2000);
  f.on.resume = (call) => call.keep().end();
  await f.pass(1000);
  assert.equal(f.result, "é");
});

test("a request that begins offline fails at once", async (t) => {
  for (const [onLine, delay, cancels] of [[true, 100, 1], [false, 1000, 0]]) {
    const f = openPage(t);
    navigator.onLine = onLine;
    f.on.resume = unreachable;
    const rejected = assert.rejects(replayFetch("/chat", POST), RESET);
    await f.pass(delay);
    f.request[0].fail();
    await f.assertClean();
    await rejected;
    assert.equal(f.cancel.length, cancels);
  }
});

test("an abort during an outage reports its reason, and cancels when the network returns", async (t) => {
  const f = await streaming(t);
  f.on = { cancel: unreachable };
  f.first.fail();
  await f.pass();
  f.stop.abort("stop");
  await f.pass();
  assert.deepEqual([f.result, f.resume[0].init.signal.aborted], ["stop", true]);
  await f.pass(9000);
  f.on.cancel = (call) => call.echo(404);
  await f.pass(3000);
  assert.equal(f.cancel.length, 10 + 4);
  await f.assertClean();
});

test("a body that nobody reads finishes if it is small, and otherwise waits without checks", async (t) => {
  const f = openPage(t);
  f.on.request = (call) => call.keep().write(call.init.body).end();
  const small = await replayFetch("/chat", { ...POST, body: "small" });
  await f.assertClean();
  const large = await replayFetch("/chat", { ...POST, body: "x".repeat(1 << 17) });
  await f.pass(60_000);
  assert.deepEqual([f.resume.length, f.cancel.length, small.clone().url, await small.text()], [0, 1, "https://site/chat", "small"]);
  await large.body.cancel();
  await f.assertClean();
  assert.equal(f.cancel.length, 2);
});

test("a reader with its own buffer gets the bytes that precede a failure", async (t) => {
  const f = openPage(t);
  f.on.request = (call) => call.keep().write("ab");
  f.on.resume = (call) => call.echo(410);
  const reader = (await replayFetch("/chat", POST)).body.getReader({ mode: "byob" });
  await f.pass(10_000);
  assert.equal((await reader.read(new Uint8Array(8))).value.length, 2);
  await assert.rejects(reader.read(new Uint8Array(8)), TypeError);
});

test("leaving the page cancels a request, unless it has a name", async (t) => {
  const named = { replayName: "a" };
  for (const [start, init, persisted, cancels] of [[streaming, {}, false, 2], [post, {}, false, 2], [streaming, named, true, 0], [streaming, named, false, 0]]) {
    const f = await start(t, init);
    f.dispatch("pagehide", { persisted });
    assert.equal(f.cancel.filter((call) => call.init.keepalive).length, cancels);
  }
});

test("resumeAnswer takes over a named answer from its first byte", async (t) => {
  const f = await streaming(t, { replayName: "chat", headers: { authorization: "private" } });
  assert.doesNotMatch([...f.stored.values()].join(), /private/);
  const unmount = new AbortController();
  const aborted = resumeAnswer("chat", { signal: unmount.signal });
  unmount.abort();
  await assert.rejects(aborted, { name: "AbortError" });
  const replaced = resumeAnswer("chat");
  f.on.resume = (call) => call.keep().write("é!");
  const response = await resumeAnswer("chat");
  assert.deepEqual([(await replaced).status, f.cancel, f.resume.at(-1).query.offset], [204, [], "0"]);
  f.resume.at(-1).end();
  assert.deepEqual([await response.text(), f.result.name, (await resumeAnswer("chat")).status], ["é!", "AbortError", 204]);
  await f.assertClean();
});

test("a name belongs to its newest request, until the node has lost that", async (t) => {
  const f = await streaming(t, { replayName: "chat" });
  replayFetch("/chat", { ...POST, replayName: "chat" }).catch(() => {});
  f.first.end();
  await f.pass();
  f.on.resume = (call) => call.echo(404);
  assert.deepEqual([(await resumeAnswer("chat")).status, f.resume[0].id, f.stored.size], [204, f.request[1].id, 0]);
});

test("a page that returns from the back/forward cache uses the secrets that a later page has stored", async (t) => {
  const f = await streaming(t, { replayName: "chat" });
  const [[key, state]] = f.stored;
  f.stored.set(key, JSON.stringify({ ...JSON.parse(state), secrets: ["third", "fourth"] }));
  f.first.fail();
  await f.pass();
  assert.equal(f.resume[0].secret, "third");
});
