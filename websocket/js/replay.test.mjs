// Tests the script that a node serves. Run with: go test ../client -run JavaScript

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { runInNewContext } from "node:vm";

import { ABNORMAL, event, failed, loss, start } from "./fake-site.mjs";

const script = readFileSync(process.env.REPLAY_SCRIPT, "utf8");

// load runs the script twice in a page of https://site, and then code that returns a socket.
function load(t, code, dataset = {}, src = undefined) {
  const events = new EventTarget();
  const page = {
    location: new URL("https://site/"),
    document: { currentScript: { dataset, src } },
    logged: [],
    console: { warn() {}, error() {}, info: (line) => page.logged.push(line) },
    addEventListener: events.addEventListener.bind(events),
    fetched: [],
    fetch: (url) => new Promise(() => page.fetched.push(url.replace(/\w{32}/, "ID"))),
  };
  const open = (WebSocket) => {
    Object.assign(page, { WebSocket, URL, Event, EventTarget, MessageEvent, DOMException, TextEncoder, Date, crypto });
    Object.assign(page, { AbortController, AbortSignal, Headers });
    return runInNewContext(script + script + code, Object.assign(page, { setTimeout, clearTimeout, setImmediate }));
  };
  return Object.assign(start(t, { open }), { page, dispatch: (type) => events.dispatchEvent(new Event(type)) });
}

test("only the page's own host gets replay, without the excluded paths", (t) => {
  for (const [args, replay] of [
    ['"/chat"', true],
    ['"wss://site/lively", null', true],
    ['"/live"', false],
    ['"/live/websocket?v=2"', false],
    ['"/broker", ["mqtt"]', false],
    ['"/socket.io/?EIO=3&transport=websocket"', false],
    ['"/socket/websocket?vsn=2.0.0"', false],
    ['"/hmr"', false],
    ['"wss://other/chat"', false],
    ['"wss://site:3036/"', false],
    ['"/websocket", "aqueduct.v1"', false],
  ]) {
    const f = load(t, `new (class extends WebSocket {})(${args})`, { exclude: "/live, /hmr/" });
    assert.deepEqual([args, f.socket.url.includes("aqueduct_"), f.ws instanceof f.page.WebSocket], [args, replay, true]);
  }
});

test("the script marks a fetch and an EventSource once, without the excluded paths", (t) => {
  const code = `
    for (const url of ["/chat", "/live/chat"]) fetch(url, { method: "POST" });
    new EventSource("/feed");
    new WebSocket("/chat")`;
  const { page } = load(t, code, { exclude: "/live" });
  assert.deepEqual(page.fetched, ["https://site/chat?aqueduct_stream=ID&", "/live/chat", "https://site/feed?aqueduct_stream=ID"]);
  assert.deepEqual([page.EventSource.name, typeof page.resumeAnswer], ["EventSource", "function"]);
});

test("data-paths leaves other sockets plain, and the console names each once", (t) => {
  const code = `for (const url of ["/ws/1", "/hub?id=1", "/hub?id=2", "/hmr", "wss://other/hub"]) new WebSocket(url); new WebSocket("/ws/admin")`;
  const f = load(t, code, { paths: "/ws", exclude: "/hmr /ws/admin" });
  assert.deepEqual(f.sockets.map(({ url }) => url.includes("aqueduct_")), [true, false, false, false, false, false]);
  assert.deepEqual(f.page.logged.map((line) => line.split(" has ")[0]), ["Aquifer: the socket at /hub"]);
});

test("a tag of the type module has its paths too", () => {
  const tag = { dataset: { paths: "/ws" } };
  const document = { currentScript: null, querySelector: () => tag };
  const page = { document, location: new URL("https://site/"), URL, EventTarget, TextEncoder, console: { info() {} } };
  page.WebSocket = class {
    constructor(url) { this.url = url; }
  };
  assert.equal(runInNewContext(`${script} [new WebSocket("/hub").url, ResumingWebSocket.name].join()`, page), "/hub,ResumingWebSocket");
});

test("a Stop goes to the folder of a script from the page's own origin", (t) => {
  const code = `
    const stop = new AbortController();
    fetch("/app/chat", { method: "POST", signal: stop.signal }).catch(() => {});
    stop.abort();
    new WebSocket("/chat")`;
  for (const [src, folder] of [
    ["https://site/app/.aquifer/replay.js?v=2", "/app"],
    ["https://site/.aquifer/replay.js", ""],
    ["https://cdn/app/.aquifer/replay.js", ""],
    ["https://site/static/replay.js", ""],
    ["", ""],
  ]) {
    assert.equal(load(t, code, {}, src).page.fetched[1], `https://site${folder}/.aquifer/streams/ID/cancel`);
  }
});

test("a wrapper can copy the constants and the handlers", (t) => {
  const { WebSocket } = load(t, 'new WebSocket("/chat")').page;
  assert.deepEqual([{ ...WebSocket }.OPEN, Object.hasOwn(WebSocket.prototype, "onmessage"), WebSocket.prototype.constructor], [1, true, WebSocket]);
});

test("the page's socket resumes", async (t) => {
  const f = load(t, 'new WebSocket("/chat")');
  assert.deepEqual(await f.connect(event(1, "1")), ["open", "1"]);
  f.drop();
  f.nextAttempt();
  assert.deepEqual(await f.connect(event(2, "2")), ["2"]);
  f.drop(4000, "bye");
  assert.deepEqual(await f.events(), ["close 4000 bye true"]);
});

for (const [name, fail] of [
  ["a failed handshake", (f) => f.drop()],
  ["a backend's own greeting", (f) => f.reject("hello")],
  ["a backend's own subprotocol", (f) => Object.assign(f.socket, { protocol: "chat" }).onopen()],
  ["a backend's silence", (f) => f.socket.onopen() ?? f.wait(3000)],
  ["a node that cannot record", (f) => f.reject(failed("handshake_rejected", 429))],
]) {
  test(`${name} leaves the page a plain socket`, async (t) => {
    const f = load(t, 'Object.assign(new WebSocket("/chat?a=1", "chat"), { binaryType: "arraybuffer" })');
    fail(f);
    assert.deepEqual([await f.events(), f.socket.url, ...f.socket.offered, f.socket.binaryType], [[], "wss://site/chat?a=1", "chat", "arraybuffer"]);
    f.socket.onopen();
    f.receive("hello");
    f.ws.send("1");
    assert.deepEqual([await f.events(), f.socket.sent, f.idle()], [["open", "hello"], [1], true]);
  });
}

test("a socket that the backend has refused or the page has closed is not opened again", async (t) => {
  for (const end of [(f) => f.reject(failed("backend_refused", 403), 4403), (f) => f.drop() ?? f.ws.close()]) {
    const f = load(t, 'new WebSocket("/chat")');
    end(f);
    assert.deepEqual([await f.events(), f.sockets.length], [ABNORMAL, 1]);
  }
});

test("only Engine.IO misses the event offline, and only while it has replay", async (t) => {
  const code = `
    var calls = [];
    const engines = [() => calls.push("engine")], stores = [() => calls.push("app")], e = { onClose: engines[0] };
    addEventListener("offline", () => { engines.forEach((listener) => listener()); }, false);
    addEventListener("offline", (function(){engines.forEach((function(t){return t()}))}), !1);
    addEventListener("offline", () => {
      String("closing %d connection(s) because the network was lost", engines.length);
      engines.forEach((listener) => listener());
    }, false);
    addEventListener("offline", function(){e.onClose("transport close")}, !1);
    addEventListener("offline", () => calls.push("app"), false);
    globalThis.addEventListener("offline", () => { stores.forEach((listener) => listener()); }, false);
    new WebSocket("/socket.io/?EIO=4")`;
  const f = load(t, code);
  await f.connect();
  f.dispatch("offline");
  assert.equal(f.page.calls.splice(0).join(), "app,app");
  f.drop(1000);
  await f.events();
  f.dispatch("offline");
  assert.equal(f.page.calls.join(), "engine,engine,engine,engine,app,app");
});

const CARRIED = ['42["offline"]', '42/admin,["offline"]'];
for (const [name, { delay = 0, closes, emits }, want] of [
  ["after the upgrade", {}, CARRIED],
  ["before a newer event", { emits: true }, [...CARRIED, '42["new"]']],
  ["unless that opens much later", { delay: 60_000 }, []],
  ["unless the page has closed the socket", { closes: true }, []],
]) {
  test(`a failed resume leaves Socket.IO's unsent events to the next socket ${name}`, async (t) => {
    const f = load(t, 'new WebSocket("/socket.io/?EIO=4&sid=a")');
    await f.connect();
    f.ws.send('42["may have arrived"]');
    f.drop();
    for (const packet of [...CARRIED, '427["acknowledged"]']) f.ws.send(packet);
    if (closes) f.ws.close();
    f.nextAttempt();
    f.replay(loss(1, "recording_interrupted"));
    await f.events();
    f.wait(delay);
    const next = new f.page.WebSocket("/socket.io/?EIO=4&sid=b");
    await f.connect();
    for (const packet of ["2probe", "5", ...(emits ? ['42["new"]'] : [])]) next.send(packet);
    f.wait(1000);
    assert.deepEqual(f.payloads().map(({ $text }) => $text), ["2probe", "5", ...want]);
  });
}

test("the bundled module has the documented exports", async () => {
  const source = readFileSync(new URL("generated/module.js", import.meta.url), "base64");
  const bundled = await import(`data:text/javascript;base64,${source}`);
  for (const name of ["Session", "ResumingWebSocket", "replayFetch", "resumeAnswer", "ReplayEventSource"]) assert.equal(typeof bundled[name], "function", name);
});
