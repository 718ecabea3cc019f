// Run with: node --test resuming-websocket.test.mjs

import assert from "node:assert/strict";
import { test } from "node:test";

import { ResumingWebSocket } from "./aquifer.mjs";
import { ABNORMAL, command, event, failed, fakeWindow, loss, start, status } from "./fake-site.mjs";

test("the handshake keeps the site's URL, and adds a random UUID", async (t) => {
  process.env.AQUIFER_TOKEN = "not for sites";
  t.after(() => delete process.env.AQUIFER_TOKEN);
  const f = start(t, {}, "http://site/?q=a%20b+c&flag", ["v1", "v2"]);
  const [, id] = /session_id=([^&]*)/.exec(f.socket.url);
  assert.match(id, /^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/);
  const ours = `session_id=${id} on_gap=message heartbeat=true parts=true confirm=true on_loss=close on_store_failure=relay`.split(" ");
  assert.equal(f.socket.url, `ws://site/?q=a%20b+c&flag&aqueduct_${ours.join("&aqueduct_")}`);
  assert.deepEqual(f.socket.offered, ["aqueduct.v1", "v1", "v2"]);
  assert.deepEqual([f.ws.url, f.ws.readyState, f.ws.protocol], ["ws://site/?q=a%20b+c&flag", ResumingWebSocket.CONNECTING, ""]);
  assert.ok(f.idle(), "the first handshake has a timeout");
  await f.connect();
  assert.deepEqual([f.ws.readyState, f.ws.protocol], [f.ws.OPEN, "v2"]);
});

test("arguments are checked as the standard class checks them", (t) => {
  const { ws } = start(t);
  for (const args of [["ftp://site"], ["ws://site/#"], ["no url"], ["ws://site", ["a", "a"]], ["ws://site", "a b"]]) {
    assert.throws(() => new ResumingWebSocket(...args), { name: "SyntaxError" });
  }
  assert.throws(() => new ResumingWebSocket("ws://site", { session: "" }), /session must be/);
  assert.throws(() => ws.send("early"), { name: "InvalidStateError" });
  for (const code of [1001, 1005, 2999, 5000, null]) assert.throws(() => ws.close(code), { name: "InvalidAccessError" });
  assert.throws(() => ws.close(1000, "é".repeat(62)), { name: "SyntaxError" });
});

test("the history follows the open event, without its markers and the socket's own messages", async (t) => {
  const f = start(t, { session: "chat 42&", sent: true });
  assert.match(f.socket.url, /\?aqueduct_session_id=chat%2042%26&.*&aqueduct_named=true&aqueduct_commands=true&/);
  f.replay(command(1, "earlier", { $text: "question" }), event(2, '"answer"'), loss(3, "backend_closed", { code: 1000 }));
  assert.deepEqual(await f.events(), []);
  f.receive(status("connected"));
  assert.deepEqual(await f.events(), ["open", "sent question", '"answer"']);
  f.ws.send("own");
  f.receive(command(4, f.socket.sent[0].message_id, { $text: "own" }), command(5, "other tab", { a: 1 }));
  assert.deepEqual(await f.events(), ['sent {"a":1}']);
});

test("promise continuations run between two events", async (t) => {
  const f = start(t);
  f.ws.onmessage = null;
  f.ws.addEventListener("open", async () => {
    for (let i = 0; i < 20; i++) await null;
    f.ws.onmessage = ({ data }) => f.seen.push(data);
  });
  assert.deepEqual(await f.connect(event(1, "1")), ["open", "1"]);
});

test("text arrives byte for byte, and bytes as the binary type", async (t) => {
  const f = start(t);
  await f.connect();
  const texts = [' {"n": 12345678901234567890, "s":"\\u00e9"}\n', '{"a":1,"generation":2}', '{"\\u0024text":"x"}', '{"a":0,"payload":1}', "null"];
  f.receive(...texts.map((text, i) => event(i + 1, text)), event(8, '{"$text":""}'));
  f.receive(`+${event(9, "[1.0]").slice(0, 50)}`, { type: "heartbeat" }, `=${event(9, "[1.0]").slice(50)}`);
  f.receive(event(10, '{"a":1,"generation":2}').replace(',"generation":1', ""));
  assert.deepEqual(await f.events(), [...texts, "", "[1.0]", texts[1]]);
  f.receive(event(11, '{"$binary":"AP8="}'));
  const [blob] = await f.events();
  f.ws.binaryType = "arraybuffer";
  f.ws.binaryType = "unknown";
  f.receive(event(12, '{"$binary":"AP8="}'));
  assert.deepEqual([await blob.arrayBuffer(), ...(await f.events())], Array(2).fill(Uint8Array.of(0, 255).buffer));
});

test("send keeps the order behind a Blob, copies buffers, and close waits for it", async (t) => {
  const f = start(t);
  await f.connect();
  const bytes = Uint8Array.of(1, 2, 3);
  const blob = new Blob([bytes]);
  for (const data of ["é\ud800", blob, bytes.buffer, new DataView(bytes.buffer, 1, 1), 7]) f.ws.send(data);
  bytes.fill(0);
  f.ws.close(3000, "bye");
  assert.deepEqual([f.ws.bufferedAmount, f.ws.readyState], [13, f.ws.CLOSING]);
  f.confirm();
  while (f.socket.sent.length < 5) assert.deepEqual(await f.events(), []);
  assert.deepEqual(f.payloads(), [{ $text: "é\ufffd" }, { $binary: "AQID" }, { $binary: "AQID" }, { $binary: "Ag==" }, { $text: "7" }]);
  f.receive(event(1, '"after close"'));
  assert.equal(f.socket.closedWith, undefined);
  f.confirm();
  assert.deepEqual([f.socket.closedWith, f.ws.bufferedAmount], [[3000, "bye"], 0]);
  assert.deepEqual(await f.events(), ["close 3000 bye true"]);
  f.ws.send("late");
  f.drop(3000, "bye");
  assert.deepEqual([f.socket.sent.length, f.ws.readyState, f.idle()], [5, f.ws.CLOSED, true]);
});

test("send has no limit of 1,024 messages or 1 MiB", async (t) => {
  const f = start(t);
  await f.connect();
  const large = Buffer.alloc(2 << 20, "\xff\x00abc", "latin1");
  for (let i = 0; i < 1100; i++) f.ws.send(i ? "x" : large);
  assert.deepEqual([f.socket.sent.length, f.payloads()[0].$binary === large.toString("base64")], [1100, true]);
});

test("close without a code ends the backend's connection, also before the open event", async (t) => {
  const f = start(t);
  await f.connect();
  f.ws.close();
  assert.deepEqual([f.socket.closedWith, await f.events()], [[1000, ""], ["close 1005  true"]]);
  const g = start(t);
  g.replay(event(1, "1"));
  g.receive(status("connected"));
  g.ws.close();
  assert.deepEqual([g.socket.closedWith, await g.events(), g.logged], [[1000, ""], ABNORMAL, []]);
});

test("a reconnect is hidden, and resends only after the status connected", async (t) => {
  const f = start(t);
  await f.connect(event(1, "1"));
  f.ws.send("a");
  const [{ message_id }] = f.socket.sent;
  f.drop();
  f.ws.send("b");
  f.fire();
  assert.match(f.socket.url, /&aqueduct_after=7-1$/);
  f.replay(event(1, "1"), event(2, "2"));
  f.ws.send("c");
  assert.deepEqual(f.socket.sent, []);
  f.receive(status("connected"), status("connected"));
  assert.deepEqual([f.payloads(), f.socket.sent[0].message_id], [[{ $text: "a" }, { $text: "b" }, { $text: "c" }], message_id]);
  assert.deepEqual([await f.events(), f.ws.readyState], [["2"], f.ws.OPEN]);
});

test("messages are relayed while the store is down", async (t) => {
  const f = start(t);
  f.socket.onopen();
  f.receive({ type: "heartbeat" }, status("unrecorded", { stream_id: "3-0" }), status("connected"));
  assert.deepEqual(await f.events(), ["open"]);
  f.ws.send("a");
  f.receive({ type: "command_relayed", message_id: f.socket.sent[0].message_id });
  assert.deepEqual([f.socket.sent[0].type, f.ws.bufferedAmount], ["relay", 0]);
});

for (const [name, end, want] of [
  ["the backend's close frame", (f) => f.drop(1000, "done"), ["close 1000 done true"]],
  ["the backend's own code", (f) => f.drop(4401, "login"), ["close 4401 login true"]],
  ["a marker with the backend's code", (f) => f.receive(loss(2, "backend_closed", { code: 1011, error: "bug" })), ["close 1011 bug true"]],
  ["a check that the backend closes", (f) => f.receive(failed("backend_closed", 1008, "no")), ["close 1008 no true"]],
  ["another marker", (f) => f.receive(loss(2, "grace_expired")), ABNORMAL],
  ["a gap", (f) => f.receive(failed("replay_gap")), ABNORMAL],
  ["maybe_executed", (f) => f.receive(failed("maybe_executed")), ABNORMAL],
  ["a refusal", (f) => f.receive(failed("backend_refused", 403)), ABNORMAL],
  ["an invalid message", (f) => f.receive(failed("invalid_message")), ABNORMAL],
]) {
  test(`${name} closes the socket after the remaining messages`, async (t) => {
    const f = start(t);
    await f.connect();
    f.drop();
    f.ws.send("must not reach another connection");
    f.fire();
    f.replay(event(1, "1"));
    end(f);
    assert.deepEqual([await f.events(), f.socket.sent, f.idle(), f.logged.length], [["1", ...want], [], true, Number(want === ABNORMAL)]);
  });
}

for (const [name, fail, reason] of [
  ["a network failure", (f) => f.drop(), /could not connect.*replay: true/],
  ["a 400", (f) => f.reject(failed("handshake_rejected", 400, "a name needs a login"), 4400), /400: a name needs a login/],
  ["the backend's 503", (f) => f.reject(failed("backend_refused", 503)), /backend_refused with status 503/],
  ["a backend's own greeting", (f) => f.reject("hello"), /first message.*replay: true/],
  ["a backend's own subprotocol", (f) => Object.assign(f.socket, { protocol: "chat" }).onopen(), /did not select.*replay: true/],
]) {
  test(`${name} fails the first handshake at once, and is logged`, async (t) => {
    const f = start(t, {}, "wss://site/chat?token=secret");
    fail(f);
    assert.deepEqual([await f.events(), f.idle(), f.logged.length], [ABNORMAL, true, 1]);
    assert.match(f.logged[0], reason);
    assert.doesNotMatch(f.logged[0], /secret/);
  });
}

test("a retry before the open event starts again without a cursor", async (t) => {
  const f = start(t, { session: "s" });
  f.replay(event(1, "1"));
  f.drop(1012);
  f.fire();
  assert.equal(f.socket.url, f.sockets[0].url);
  assert.deepEqual(await f.connect(event(1, "1")), ["open", "1"]);
});

test("temporary rejections are retried for 30 s, and network failures for ten minutes", async (t) => {
  for (const [opened, fail, seconds] of [
    [false, (f) => f.reject(failed("handshake_rejected", 429)), 30],
    [true, (f) => f.reject(failed("handshake_rejected", 503)), 30],
    [true, (f) => f.reject(failed("backend_refused", 502)), 30],
    [true, (f) => (f.sockets.length % 3 ? f.reject(failed("handshake_rejected", 503)) : f.drop()), 600],
    [true, (f) => f.drop(), 600],
    [true, (f) => f.fire(), 600],
  ]) {
    const f = start(t);
    if (opened) {
      await f.connect();
      f.drop();
      f.fire();
    }
    const took = f.failUntilClosed(() => fail(f));
    assert.ok(took >= seconds - 1 && took < seconds * 1.2, `${fail} took ${took} s`);
    assert.deepEqual(await f.events(), ABNORMAL);
  }
});

test("a device that has slept gets several attempts, and a success renews the patience", async (t) => {
  const f = start(t);
  await f.connect();
  for (let i = 0; i < 12; i++) {
    f.drop();
    if (i === 8) f.now += 3_600_000;
    f.fire();
  }
  assert.deepEqual(await f.connect(event(1, "1")), ["1"]);
  assert.ok(f.failUntilClosed(f.drop) >= 600);
});

test("leaving the page ends only an unnamed session", async (t) => {
  const dispatch = fakeWindow(t);
  const [unnamed, named] = [start(t), start(t, { session: "s" })];
  await Promise.all([unnamed.connect(), named.connect()]);
  dispatch("beforeunload");
  dispatch("pagehide");
  unnamed.ws.send("draft"); // from the page's own listener
  assert.deepEqual([unnamed.socket.notices, unnamed.socket.sent.length, named.socket.notices], [["opened", "beforeunload", "pagehide"], 1, []]);
});

test("a site that has lost its replay closes the socket within a minute", async (t) => {
  const f = start(t);
  await f.connect();
  f.drop();
  f.fire();
  const acceptsSilently = () => {
    f.socket.onopen();
    f.fire();
  };
  assert.ok(f.failUntilClosed(acceptsSilently) < 60);
  assert.deepEqual(await f.events(), ABNORMAL);
  assert.match(f.logged.join(), /needs replay/);
});

test("a name that is a UUID carries this browser's key", (t) => {
  const stored = new Map();
  const value = { getItem: (name) => stored.get(name) ?? null, setItem: (name, text) => stored.set(name, text) };
  Object.defineProperty(globalThis, "localStorage", { value, configurable: true });
  t.after(() => delete globalThis.localStorage);
  const keyOf = (session) => new URL(start(t, { session }).socket.url).searchParams.get("aqueduct_client_key");
  assert.deepEqual([keyOf("chat-42"), stored.size], [null, 0]);
  const room = crypto.randomUUID();
  assert.match(keyOf(room), /^[0-9a-f]{32}$/);
  assert.equal(keyOf(room), keyOf(room));
});

test("a subclass can replace the global class", async (t) => {
  const original = globalThis.WebSocket;
  t.after(() => Object.assign(globalThis, { WebSocket: original }));
  const urls = [];
  globalThis.WebSocket = class {
    constructor(url) { urls.push(new URL(url).pathname); }
    close() {}
  };
  const loaded = await import("./aquifer.mjs?again");
  globalThis.WebSocket = class extends loaded.ResumingWebSocket {};
  new WebSocket("ws://site/chat").close();
  const session = new loaded.Session({ url: "ws://node", sessionId: "s" });
  await Promise.all([session.run(() => {}), session.close()]);
  assert.deepEqual([urls, WebSocket.OPEN], [["/chat", "/websocket"], 1]);
});

test("close during a reconnect ends the socket at once, and reaches the node behind the messages", async (t) => {
  const f = start(t);
  await f.connect();
  f.drop();
  f.ws.send("last words");
  f.ws.close(4000, "bye");
  assert.deepEqual([await f.events(), f.ws.readyState], [["close 1006  false"], f.ws.CLOSED]);
  f.nextAttempt();
  assert.deepEqual([await f.connect(event(1, "1")), f.payloads(), f.socket.closedWith], [[], [{ $text: "last words" }], undefined]);
  f.confirm();
  f.drop(...f.socket.closedWith);
  assert.deepEqual([f.socket.closedWith, await f.events(), f.idle()], [[4000, "bye"], [], true]);
});

test("a close frame that a dead connection swallows is sent again", async (t) => {
  const f = start(t);
  await f.connect();
  f.ws.close();
  assert.deepEqual(await f.events(), ["close 1005  true"]);
  f.nextAttempt();
  assert.deepEqual([await f.connect(), f.socket.closedWith], [[], [1000, ""]]);
  f.drop(1000);
  assert.deepEqual([await f.events(), f.idle()], [[], true]);
});

test("a socket that was closed offline reaches the node before its successor", async (t) => {
  const f = start(t);
  await f.connect();
  f.drop();
  f.ws.close();
  new ResumingWebSocket("wss://site/chat?ticket=2", { WebSocket: f.socket.constructor });
  f.wait(0);
  await f.connect();
  assert.deepEqual([f.sockets.length, f.socket.closedWith], [2, [1000, ""]]);
  f.drop(1000);
  await f.events();
  f.wait(250);
  await f.events();
  assert.match(f.socket.url, /ticket=2/);
});

const NEVER = [600, 620];
const fromNode = { status: 204, headers: new Set(["X-Aquifer-Replay"]) };
for (const [name, scheme, respond, [least, most]] of [
  ["an expired login", "ws", () => ({ status: 401 }), [0, 3]],
  ["a redirect to the login", "wss", () => ({ status: 0 }), [0, 3]],
  ["a redirect of only the socket's path", "ws", ({ pathname }) => (pathname === "/chat" ? { status: 0 } : fromNode), [0, 3]],
  ["a site without replay", "ws", () => ({ status: 404 }), [10, 22]],
  ["a backend that drops a GET", "ws", (_, method) => (method === "GET" ? Promise.reject(new TypeError("reset")) : { status: 501 }), [10, 22]],
  ["a network that blocks WebSockets", "wss", () => fromNode, [30, 42]],
  ["a deployment", "wss", () => ({ status: 502 }), NEVER],
  ["a captive portal's redirect", "ws", () => ({ status: 0 }), NEVER],
  ["a captive portal's page", "ws", () => ({ status: 200 }), NEVER],
  ["a service worker's offline page", "wss", () => ({ status: 200, url: "https://site/offline" }), NEVER],
]) {
  test(`${name} closes the socket after ${least} to ${most} s`, async (t) => {
    const f = Object.assign(start(t, {}, `${scheme}://site/chat`), { respond });
    await f.connect();
    const since = f.now;
    for (f.drop(); (await f.events()).length === 0; f.drop()) f.nextAttempt();
    const took = (f.now - since) / 1000;
    assert.ok(took >= least && took <= most, `it took ${took} s`);
  });
}

test("a probe that overtakes the reconnect closes nothing", async (t) => {
  const f = Object.assign(start(t), { respond: () => ({ status: 403 }) }); // a node of v0.9.0 passes it to the backend
  await f.connect();
  for (let i = 1; i <= 3; i++) {
    f.drop();
    f.nextAttempt();
    f.drop();
    assert.deepEqual(await f.events(), []);
    f.nextAttempt();
    assert.deepEqual(await f.connect(event(i, "1")), ["1"]);
  }
});

test("the event online leaves the first handshake alone", (t) => {
  const dispatch = fakeWindow(t);
  const f = start(t);
  dispatch("online");
  assert.deepEqual([f.socket.closedWith, f.idle()], [undefined, true]);
});
