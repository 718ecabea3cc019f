// Tests what the script does to the rest of a site: saves, front doors and Back. Run with: node --test production-site.test.mjs

import assert from "node:assert/strict";
import { test } from "node:test";

import { openPage, RESET, replayFetch } from "./fake-network.mjs";
import { readPaths } from "./tag-paths.mjs";

const POST = { method: "POST" };
const STREAM = { headers: { accept: "text/event-stream" } };
const unreachable = (call) => call.fail(new TypeError("unreachable"));
const pendingAt = (node) => (call) => call.echo(202, { "x-aqueduct-stream-pending": node });

// send posts from a page whose tag has this dataset. f.result becomes the response's status and text, or its error.
function send(t, dataset = {}, init = {}) {
  readPaths(dataset);
  const f = Object.assign(openPage(t), { stop: new AbortController() });
  const finish = (result) => Object.assign(f, { result, finishedAt: f.now });
  const text = async (response) => `${response.status} ${await response.text()}`;
  replayFetch("/save", { ...POST, signal: f.stop.signal, ...init }).then(text).then(finish, finish);
  return Object.assign(f, { first: f.request[0] });
}

test("data-paths limits the marks, and only an unlisted POST is ordinary", (t) => {
  const f = openPage(t);
  const listed = { paths: "/chat, /live/", exclude: "/chat/admin" };
  for (const [dataset, path, init, mark] of [
    [{}, "/save", {}, "ID&"],
    [{}, "/chat", STREAM, "ID"],
    [{}, "/chat", { replayName: "a" }, "ID"],
    [listed, "/chat/7", {}, "ID"],
    [listed, "/live", {}, "ID"],
    [listed, "/chatter", {}, undefined],
    [listed, "/save", STREAM, undefined],
    [listed, "/save", { replayName: "a" }, "ID"],
    [listed, "/chat/admin", {}, undefined],
    [listed, "/chat/admin", { replayName: "a" }, undefined],
    [{ paths: "/gespräch" }, "/gespräch", {}, "ID"],
    [{ paths: "" }, "/chat", {}, undefined],
  ]) {
    readPaths(dataset);
    replayFetch(path, { ...POST, ...init });
    const { url, id } = f.request.pop();
    assert.deepEqual([dataset, path, init, url.search.split("=")[1]?.replace(id, "ID")], [dataset, path, init, mark]);
  }
});

test("the console names an unlisted stream once", async (t) => {
  readPaths({ paths: "/chat", exclude: "/quiet" });
  const f = openPage(t);
  const info = t.mock.method(console, "info", () => {});
  for (const [path, type] of [["/feed", "text/event-stream"], ["/feed?again", "text/event-stream"], ["/quiet", "text/event-stream"], ["/form", "text/html"]]) {
    f.on.request = (call) => Object.defineProperty(call.respond(200, { "content-type": type }).response, "type", { value: "basic" });
    await replayFetch(path, POST);
  }
  assert.deepEqual(info.mock.calls.map((call) => call.arguments[0].split(" has ")[0]), ["Aquifer: the stream at /feed"]);
});

test("a request that begins offline gets no mark, unless it has a name", (t) => {
  readPaths({});
  const f = openPage(t);
  navigator.onLine = false;
  for (const init of [POST, STREAM]) replayFetch("/save", init);
  assert.deepEqual(f.request.map(({ url }) => url.href), ["https://site/save", "https://site/save"]);
  replayFetch("/save", { ...POST, replayName: "a" }); // a site on this machine works offline
  assert.ok(f.request[2].id);
});

for (const [name, network] of [["rejects", unreachable], ["swallows", () => {}]]) {
  test(`a save fails soon on a network that ${name} its checks, and is cancelled later`, async (t) => {
    const f = send(t);
    f.on = { resume: network, cancel: unreachable };
    await f.pass(3000);
    f.first.fail();
    const failedAt = f.now;
    await f.pass(60_000);
    assert.deepEqual([f.result, f.finishedAt - failedAt <= 15_000], [RESET, true]);
    f.on.cancel = (call) => call.echo(204);
    await f.pass(1000);
    assert.equal(f.cancel.at(-1).response.status, 204);
    await f.assertClean();
  });
}

test("the cancellations of many failed saves poll the network as one", async (t) => {
  readPaths({});
  const f = openPage(t);
  f.on = { request: unreachable, resume: unreachable, cancel: unreachable };
  for (let i = 0; i < 50; i++) replayFetch("/save", POST).catch(() => {});
  await f.pass(10_000);
  assert.equal(f.cancel.splice(0).length, 11);
  f.on.cancel = (call) => call.echo(404);
  await f.pass(1000);
  assert.equal(new Set(f.cancel.map(({ id }) => id)).size, 50);
  await f.assertClean();
});

test("a failed save is not cancelled if a service worker may send it again", async (t) => {
  const f = send(t);
  navigator.serviceWorker = { controller: {} };
  f.on.resume = unreachable;
  f.first.fail();
  await f.assertClean();
  assert.deepEqual([f.result, f.cancel], [RESET, []]);
});

for (const [name, dataset, init, confirmsAfter] of [
  ["that a node has confirmed", {}, {}, 1000],
  ["that a node has confirmed after a slow upload", {}, {}, 7000],
  ["to a listed path", { paths: "/save" }, {}],
  ["with a name", {}, { replayName: "a" }],
  ["for a stream", {}, STREAM],
]) {
  test(`a POST ${name} outlasts a long cut before its headers`, async (t) => {
    const f = send(t, dataset, init);
    const start = f.now;
    f.on.resume = (call) => call.echo(f.now - start < confirmsAfter ? 404 : 202);
    await f.pass(confirmsAfter ?? 500);
    f.on.resume = unreachable;
    f.first.fail();
    await f.pass(200_000);
    f.on.resume = (call) => call.keep().write("done").end();
    await f.pass(1000);
    assert.equal(f.result, "200 done");
  });
}

test("a quick save needs no check, and a slow one gets one", async (t) => {
  for (const [duration, checks] of [[900, 0], [9000, 1]]) {
    const f = send(t);
    f.on.resume = pendingAt("n1");
    await f.pass(duration);
    f.first.echo(200).end();
    await f.assertClean();
    assert.deepEqual([f.result, f.resume.length], ["200 ", checks]);
  }
});

test("a POST that the browser has repeated at another node ends its first run, and can be stopped", async (t) => {
  const f = send(t);
  f.on.resume = pendingAt("n0");
  await f.pass(2000);
  f.first.keep().write("a");
  await f.pass();
  f.stop.abort();
  await f.assertClean();
  const knowsFirstSecret = ({ secret }) => secret.split(",").includes(f.resume[0].secret);
  assert.deepEqual(f.cancel.map((call) => [call.query.node, knowsFirstSecret(call)]), [["n0", false], ["n1", true]]);
});

for (const status of [502, 504, 524]) {
  test(`a front door's ${status} leads to a resume if a node has the request`, async (t) => {
    const f = send(t);
    f.on.resume = (call) => (f.resume.length < 30 ? call.echo(202) : call.keep().write("done").end());
    f.first.respond(status).write("timeout").end();
    await f.pass(30_000);
    assert.equal(f.result, "200 done");
  });
}

for (const [name, respond] of [
  ["no node has the request", (call) => call.echo(404)],
  ["no node is reachable", (call) => call.respond(502)],
  ["the network fails", unreachable],
  ["the node drops the request from its queue", (call, count) => call.echo(count === 1 ? 202 : 404)],
]) {
  test(`a front door's error reaches the page if ${name}`, async (t) => {
    const f = send(t, { paths: "/save" });
    f.on.resume = (call) => respond(call, f.resume.length);
    f.first.respond(504).write("timeout").end();
    await f.pass(1000);
    assert.deepEqual([f.result, f.cancel.length], ["504 timeout", 1]);
    await f.assertClean();
  });
}

test("the site's own error reaches the page without a check", async (t) => {
  const f = send(t);
  f.first.echo(504).write("database").end();
  await f.assertClean();
  assert.deepEqual([f.result, f.resume], ["504 database", []]);
});

test("a page that enters the back/forward cache delays the cancellation, and resumes when it returns", async (t) => {
  const f = send(t);
  f.first.keep().write("a");
  await f.pass();
  f.dispatch("pagehide", { persisted: true });
  await f.pass(5000);
  assert.deepEqual([f.cancel.map(({ query, init }) => [query.delay, init.keepalive]), f.resume], [[["30", true]], []]);
  f.on.resume = (call) => (call.secret === f.cancel[0].secret ? call.echo(403) : call.keep().write("ab".slice(call.query.offset)).end());
  f.dispatch("pageshow");
  await f.assertClean();
  assert.deepEqual([f.result, f.resume.length], ["200 ab", 2]);
});

test("a request without a response may finish in the back/forward cache", async (t) => {
  for (const dataset of [{}, { paths: "/save" }]) {
    const f = send(t, dataset);
    f.dispatch("pagehide", { persisted: true });
    f.first.echo(200).end();
    await f.assertClean();
    assert.deepEqual([f.result, f.cancel], ["200 ", []]);
  }
});

test("after its timeout, a front door may reject resumes for a while, but a dead node's 502 reaches the page soon", async (t) => {
  for (const [status, want] of [[504, "200 done"], [502, "502 error"]]) {
    const f = send(t);
    f.on.resume = pendingAt("n1");
    await f.pass(60_000);
    f.on.resume = (call) => call.respond(502);
    f.first.respond(status).write("error").end();
    await f.pass(10_000);
    f.on.resume = (call) => call.keep().write("done").end();
    await f.pass(1000);
    assert.equal(f.result, want);
  }
});

test("a request that still uploads or waits in the queue fails soon", async (t) => {
  const f = send(t);
  f.on.resume = (call) => call.echo(202, { "x-aqueduct-stream-waiting": "true" });
  await f.pass(5000);
  f.on.resume = unreachable;
  f.first.fail();
  await f.pass(15_000);
  assert.equal(f.result, RESET);
  await f.assertClean();
});

test("a front door's page for the site's own error stays", async (t) => {
  const f = send(t);
  f.on.resume = (call) => call.keep({ "x-aqueduct-stream-original": "status=502" }).write("stack trace").end();
  f.first.respond(502).write("sorry").end();
  await f.assertClean();
  assert.equal(f.result, "502 sorry");
});

test("a Stop before the headers also reaches the node of a browser's repeat", async (t) => {
  const f = send(t);
  f.on.resume = pendingAt("n0");
  await f.pass(15_000);
  f.stop.abort();
  await f.assertClean();
  const knowsFirstSecret = ({ secret }) => secret.split(",").includes(f.resume[0].secret);
  assert.deepEqual(f.resume.map(({ query }) => query.node), [undefined, "n0"]);
  assert.deepEqual(f.cancel.map((call) => [call.query.node, knowsFirstSecret(call)]), [["n0", false], [undefined, true]]);
});

test("a request that has left the node that confirmed it resumes with its first secret", async (t) => {
  const f = send(t);
  f.on.resume = pendingAt("n0");
  await f.pass(2000);
  f.on.resume = (call) => {
    if (call.query.node === "n0") return call.echo(410);
    return call.secret === f.resume[0].secret ? call.keep().write("done").end() : call.echo(403);
  };
  f.first.fail();
  await f.assertClean();
  assert.equal(f.result, "200 done");
});
