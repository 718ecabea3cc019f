// Run with: node --test aquifer.test.mjs

import assert from "node:assert/strict";
import { test } from "node:test";

import { rawMessage, rawPayload, Session } from "./aquifer.mjs";

// start runs a session against fake sockets, with a clock that moves only to the session's next timer.
function start(t, options = {}, handler = () => {}) {
  let now = 1_000_000;
  let timer = null;
  t.mock.method(Date, "now", () => now);
  t.mock.method(globalThis, "setTimeout", (callback, ms) => (timer = { callback, at: now + ms }));
  t.mock.method(globalThis, "clearTimeout", (which) => {
    if (which === timer) timer = null;
  });

  const f = { handled: [] };
  class FakeSocket {
    sent = [];
    listeners = {};
    constructor(url, protocol) {
      Object.assign(this, { url: new URL(url), protocol });
      f.socket = this;
    }
    on(name, listener) { this.listeners[name] = listener; }
    send(text) { this.sent.push(JSON.parse(text).message_id); }
    close(code) { this.closedWith = code ?? "no code"; }
  }
  f.session = new Session({ url: "https://node", sessionId: "s", WebSocket: FakeSocket, ...options });
  f.run = (h = () => {}) => {
    f.result = f.session.run((m) => {
      h(m);
      if (m.type !== "status") f.handled.push(`${m.reason ?? m.type} ${m.message_id}`);
    });
  };
  f.open = () => f.socket.onopen();
  f.receive = (...messages) => {
    for (const m of messages) f.socket.onmessage({ data: JSON.stringify(m) });
  };
  f.drop = (code = 1006, reason = "") => f.socket.onclose({ code, reason });
  f.reject = (statusCode, headers = {}) => f.socket.listeners["unexpected-response"](null, { statusCode, headers });
  f.after = () => f.socket.url.searchParams.get("after");
  f.idle = () => timer === null;
  f.pass = (ms) => {
    now += ms;
  };
  f.fire = (least = 0, most = Infinity) => {
    const { callback, at } = timer;
    const delay = at - now;
    assert.ok(delay >= least && delay <= most, `waited ${delay} ms, want ${least} to ${most}`);
    [now, timer] = [Math.max(now, at), null];
    callback();
    return delay;
  };
  f.reconnect = () => {
    f.drop();
    f.fire();
    f.open();
  };
  f.run(handler);
  return f;
}

const event = (message_id, stream_id) => ({ type: "event", message_id, stream_id, payload: 1 });
const recorded = (message_id, stream_id) => ({ type: "command_recorded", message_id, stream_id });
const failed = (reason, message_id, stream_id) => ({ type: "error", reason, message_id, stream_id });
const status = (state, more) => ({ type: "status", state, ...more });

test("the handshake names the session and asks for gaps as messages", (t) => {
  const { socket } = start(t, { after: "7-3" });
  assert.equal(socket.url.href, "wss://node/websocket?session_id=s&on_gap=message&heartbeat=true&parts=true&after=7-3");
  assert.equal(socket.protocol, "aqueduct.v1");
});

test("resumes from the cursor and drops duplicates", (t) => {
  const f = start(t);
  f.session.send(1, "c");
  f.open();
  f.receive(event("a", "7-9"), event("b", "7-10"), recorded("c", "7-12"));
  const old = f.socket;
  f.reconnect();
  assert.equal(f.after(), "7-10");
  old.onmessage({ data: JSON.stringify(event("late", "7-20")) });
  f.receive(event("a", "7-9"), event("b", "7-10"), event("d", "7-11"), recorded("c", "7-12"));
  assert.deepEqual(f.handled, ["event a", "event b", "command_recorded c", "event d"]);
});

test("the cursor takes the epoch when the replay completes", (t) => {
  const f = start(t);
  f.open();
  for (const [message, cursor] of [
    [status("replaying", { epoch: "7" }), "0-0"],
    [status("replay_complete", { epoch: "7" }), "7-0"],
    [event("a", "7-5"), "7-5"],
    [status("replay_complete", { epoch: "7" }), "7-5"],
    [status("replay_complete", { epoch: "70" }), "70-0"],
    [event("b", "70-1"), "70-1"],
  ]) {
    f.receive(message);
    assert.equal(f.session.cursor, cursor);
  }
});

test("resends unrecorded commands in order", (t) => {
  const f = start(t);
  for (const id of ["a", "b", "a"]) f.session.send(1, id);
  f.open();
  for (const id of ["c", "d"]) f.session.send(1, id);
  assert.deepEqual(f.socket.sent, ["a", "b", "c", "d"]);
  f.receive(recorded("a", "7-1"), failed("invalid_message", "c"), failed("server_draining", "d"));
  f.reconnect();
  assert.deepEqual(f.socket.sent, ["b", "d"]);
  assert.deepEqual(f.handled, ["command_recorded a", "invalid_message c"]);
});

test("resends what a waiting room has discarded, after the node's heartbeat", (t) => {
  const f = start(t);
  f.session.send(1, "a");
  f.open();
  f.receive(status("queued"), status("admitted"));
  f.session.send(1, "b");
  assert.deepEqual(f.socket.sent.splice(0), ["a"]); // b could reach the node before a
  f.receive({ type: "heartbeat" });
  assert.deepEqual(f.socket.sent.splice(0), ["a", "b"]);
  f.receive(status("replaying"), { type: "heartbeat" }, status("connected"));
  assert.deepEqual(f.socket.sent, []);
});

test("sends each command once if the node's heartbeat comes first", (t) => {
  const f = start(t);
  f.session.send(1, "a");
  f.open();
  f.receive({ type: "heartbeat" }, status("of_a_later_release"));
  f.session.send(1, "b");
  assert.deepEqual(f.socket.sent.splice(0), ["a", "b"]);
  f.receive({ type: "heartbeat" }, status("connected"));
  assert.deepEqual(f.socket.sent, []);
});

for (const [option, value] of [["last", 5], ["from", "7-2"]]) {
  test(`an inbox opens with ${option}, and resumes from where that replay began`, (t) => {
    const f = start(t, { [option]: value, inbox: true });
    const query = () => ["backend", option, "after"].map((name) => f.socket.url.searchParams.get(name));
    f.reconnect();
    assert.deepEqual(query(), ["none", String(value), null]);
    f.receive({ type: "heartbeat" }, status("replaying", { epoch: "7", stream_id: "7-2" }));
    f.reconnect();
    assert.deepEqual(query(), ["none", null, "7-2"]);
  });
}

test("a command that a waiting room has discarded is relayed once to an unrecorded socket", (t) => {
  const f = start(t, { allowUnrecorded: true });
  f.session.send(1, "a");
  f.open();
  const types = [];
  f.socket.send = (text) => types.push(JSON.parse(text).type);
  f.receive(status("queued"), { type: "heartbeat" }, status("unrecorded", { stream_id: "2-0" }), status("connected"));
  assert.deepEqual([types, f.handled], [["command", "relay"], []]);
});

test("reports maybe_executed once", (t) => {
  const f = start(t);
  f.open();
  f.receive(failed("maybe_executed", "a", "7-1"));
  f.reconnect();
  f.receive(failed("maybe_executed", "a", "7-1"), failed("maybe_executed", "b", "7-2"));
  assert.deepEqual(f.handled, ["maybe_executed a", "maybe_executed b"]);
});

test("a gap ends the run until it is rewound", async (t) => {
  const f = start(t, { after: "7-3" });
  f.open();
  f.receive({ type: "error", reason: "replay_gap", oldest: "7-50", newest: "7-90" });
  await assert.rejects(f.result, { name: "GapError", after: "7-3", oldest: "7-50", newest: "7-90" });
  assert.ok(f.idle());
  f.session.rewind();
  f.run();
  assert.equal(f.after(), "0-0");
});

test("an exception of the handler leaves the message unprocessed", async (t) => {
  const f = start(t, {}, (m) => assert.notEqual(m.message_id, "b"));
  f.open();
  f.receive(event("a", "7-1"), event("b", "7-2"), event("c", "7-3"));
  await assert.rejects(f.result, assert.AssertionError);
  assert.equal(f.session.cursor, "7-1");
});

test("final close codes end the run", async (t) => {
  const f = start(t);
  f.open();
  f.drop(1000);
  await f.result;
  for (const code of [4001, 1009]) {
    f.run();
    f.open();
    f.drop(code, "bye");
    await assert.rejects(f.result, { name: "CloseError", code, reason: "bye" });
  }
  f.run();
  f.open();
  f.receive({ type: "error", reason: "backend_blocked", error: "private address" });
  f.drop(1000);
  await assert.rejects(f.result, { code: 1000, reason: "backend_blocked: private address" });
  f.run();
  f.reject(403);
  await assert.rejects(f.result, { name: "HandshakeError", status: 403 });
  assert.ok(f.idle());
});

test("close works from the handler and during the backoff", async (t) => {
  const f = start(t, {}, () => f.session.close(4000));
  f.session.send(1);
  f.open();
  await assert.rejects(f.session.run(() => {}), /already running/);
  f.receive(event("a", "7-1"));
  await f.result;
  assert.deepEqual([f.socket.closedWith, f.session.cursor, f.idle()], [4000, "7-1", true]);
  f.run();
  f.drop();
  f.session.close();
  await f.result;
  assert.ok(f.idle());
});

test("the backoff doubles with jitter up to the limit, and progress resets it", (t) => {
  const f = start(t);
  const delays = new Set();
  for (let i = 0, limit = 250; i < 50; i++, limit = Math.min(2 * limit, 30_000)) {
    f.open();
    f.drop(1013);
    delays.add(f.fire(limit / 2, limit));
  }
  assert.ok(delays.size > 45);
  f.open();
  f.receive(event("a", "7-1"));
  f.drop();
  f.fire(125, 250);
});

test("waits as long as the node asks", (t) => {
  const f = start(t, { minBackoffMs: 100, maxBackoffMs: 100 });
  f.reject(429, { "retry-after": "90" });
  f.fire(90_049, 90_101);
  f.reject(503, { "retry-after": new Date(Date.now() + 90_000).toUTCString() });
  f.fire(89_000, 90_101);
  f.socket.onerror(); // a browser hides the response
  f.drop();
  f.fire(1049, 1101);
  f.open();
  f.receive(status("server_draining", { retry_after_ms: 5000 }));
  f.drop(1012);
  f.fire(5049, 5101);
});

test("a stalled handshake and an unconfirmed command lead to a new connection", (t) => {
  const causes = [];
  const f = start(t, { onRetry: (cause) => causes.push(cause.message) });
  f.fire(15_000, 15_000);
  f.fire();
  f.open();
  f.receive(status("queued")); // a waiting room has no heartbeats
  assert.ok(f.idle());
  f.receive(status("connected"));
  f.session.send(1, "a");
  f.fire(59_999, 60_001);
  f.fire();
  f.open();
  assert.deepEqual(f.socket.sent, ["a"]);
  assert.deepEqual(causes, ["no handshake within 15000 ms", "no response to a command within 60000 ms"]);
});

test("rejects bad options and commands", (t) => {
  const options = { url: "ws://node", sessionId: "s", WebSocket: class {} };
  assert.throws(() => new Session({ ...options, url: "ftp://node" }), /url must be/);
  assert.throws(() => new Session({ ...options, sessionId: "" }), /sessionId must be/);
  assert.throws(() => new Session({ ...options, after: "7" }), /after must be/);
  assert.throws(() => new Session({ ...options, maxPending: 0 }), /maxPending must be/);
  const { session } = start(t, { maxPending: 1, maxMessageBytes: 100 });
  assert.throws(() => session.send(undefined), /payload must be/);
  assert.throws(() => session.send(1, "\ud800"), /id must be/);
  assert.throws(() => session.send("é".repeat(30), "a"), /at most 100 bytes/);
  assert.throws(() => session.close(1001), /code must be/);
  assert.match(session.send(null), /^[0-9a-f]{32}$/);
  assert.throws(() => session.send(1), /maxPending/);
});

test("a token is offered as a subprotocol and stays out of the URL", (t) => {
  const f = start(t, { token: "a>>b?" });
  assert.deepEqual(f.socket.protocol, ["aqueduct.v1", "aqueduct.token.YT4-Yj8"]);
  assert.deepEqual([...f.socket.url.searchParams.keys()].sort(), ["after", "heartbeat", "on_gap", "parts", "session_id"]);
});

test("a loss marker reaches the handler once and moves the cursor", (t) => {
  const f = start(t);
  const marker = { type: "loss", reason: "grace_expired", stream_id: "7-2" };
  f.open();
  f.receive(event("a", "7-1"), marker, marker);
  assert.deepEqual(f.handled, ["event a", "grace_expired undefined"]);
  assert.equal(f.session.cursor, "7-2");
});

test("a backend's refusal ends the run and keeps the commands", async (t) => {
  const f = start(t);
  f.session.send(1, "a");
  f.open();
  f.receive({ type: "error", reason: "backend_refused", code: 401 });
  await assert.rejects(f.result, { name: "RefusedError", status: 401 });
  assert.ok(f.idle());
  assert.deepEqual(f.session.pending, ["a"]);
});

test("a raw backend gets subprotocols, text and bytes", (t) => {
  assert.deepEqual(start(t, { subprotocols: ["chat"] }).socket.protocol, ["aqueduct.v1", "chat"]);
  assert.deepEqual(rawPayload(Uint8Array.of(0, 255)), { $binary: "AP8=" });
  for (const message of ["", "hi", Uint8Array.of(0, 255)]) assert.deepEqual(rawMessage(rawPayload(message)), message);
  for (const json of ["null", '"hi"', '{"a":1,"$text":"b"}']) assert.equal(rawMessage(JSON.parse(json)), json);
});

// startAsync runs a session whose handler's promises the test settles.
function startAsync(t) {
  const f = start(t);
  f.session.close();
  f.calls = [];
  f.result = f.session.run((m) => new Promise((resolve, reject) => f.calls.push({ id: m.message_id, resolve, reject })));
  f.seen = () => f.calls.map((call) => call.id);
  f.resolve = () => {
    f.calls.at(-1).resolve();
    return new Promise(setImmediate);
  };
  f.open();
  return f;
}

test("an async handler finishes before the cursor moves, the next message arrives or the run ends", async (t) => {
  const f = startAsync(t);
  f.receive(event("a", "7-1"), event("b", "7-2"));
  f.drop(1000);
  assert.deepEqual([f.seen(), f.session.cursor], [["a"], "0-0"]);
  await f.resolve();
  assert.deepEqual([f.seen(), f.session.cursor], [["a", "b"], "7-1"]);
  f.resolve();
  await f.result;
  assert.equal(f.session.cursor, "7-2");
});

test("an async handler's error ends the run, and the next run gets the message again", async (t) => {
  const f = startAsync(t);
  f.receive(event("a", "7-1"), event("b", "7-2"));
  await f.resolve();
  f.receive(event("c", "7-3"));
  f.calls[1].reject(new Error("database down"));
  await assert.rejects(f.result, /database down/);
  f.run();
  await new Promise(setImmediate);
  assert.deepEqual([f.seen(), f.after()], [["a", "b"], "7-1"]);
});

test("close waits for an async handler, and delivers nothing more", async (t) => {
  const f = startAsync(t);
  f.receive(event("a", "7-1"), event("b", "7-2"));
  f.session.close();
  const cursorAtEnd = f.result.then(() => f.session.cursor);
  await new Promise(setImmediate);
  await f.resolve();
  assert.deepEqual([f.seen(), await cursorAtEnd], [["a"], "7-1"]);
});

test("a confirmation that waits for a slow handler does not time out", async (t) => {
  const f = startAsync(t);
  f.receive(event("a", "7-1"));
  f.session.send(1, "c");
  f.receive(recorded("c", "7-2"));
  f.fire(60_000, 60_000);
  await f.resolve();
  await f.resolve();
  assert.deepEqual([f.session.pending, f.socket.closedWith], [[], undefined]);
  assert.ok(f.idle());
});

const heartbeat = { type: "heartbeat" };

for (const [name, options, payload, timeout] of [
  ["a listener", {}, undefined, 20_000],
  ["an unconfirmed command", {}, 1, 10_000],
  ["an upload", {}, "x".repeat(200 << 10), 35_000],
  ["a command with confirmTimeoutMs", { confirmTimeoutMs: 90_000 }, 1, 90_000],
]) {
  test(`${name} waits ${timeout} ms for a heartbeat`, (t) => {
    const f = start(t, options);
    f.open();
    if (payload) f.session.send(payload);
    for (let i = 0; i < 30; i++) {
      f.pass(5000);
      f.receive(heartbeat);
    }
    let waited = 0;
    while (!f.socket.closedWith) waited += f.fire();
    assert.deepEqual([waited, f.handled], [timeout, []]);
  });
}

test("a command does not prolong a silence, and a socket without any message is silent", (t) => {
  const f = start(t);
  f.open();
  f.pass(15_000);
  f.session.send(1);
  f.fire(5000, 5000);
  assert.ok(f.socket.closedWith);
});

test("parts are progress, and are joined within one connection", (t) => {
  const f = start(t);
  const text = JSON.stringify(event("a", "7-1"));
  f.open();
  f.receive(heartbeat);
  f.pass(15_000);
  f.socket.onmessage({ data: `+${text.slice(0, 9)}` });
  f.fire(20_000, 20_000);
  f.fire();
  f.open();
  f.socket.onmessage({ data: `+${text.slice(0, 9)}` });
  f.receive(status("server_draining"));
  f.socket.onmessage({ data: `=${text.slice(9)}` });
  assert.deepEqual(f.handled, ["event a"]);
});

test("a late timer lets waiting messages arrive first", (t) => {
  const f = start(t);
  f.open();
  f.receive(heartbeat);
  f.pass(60_000);
  f.fire(-Infinity);
  assert.ok(!f.socket.closedWith);
  f.fire(1000, 1000);
  assert.ok(f.socket.closedWith);
});

test("a page checks its connection when it comes online or is shown", (t) => {
  const listeners = new Map();
  globalThis.addEventListener = (type, listener) => listeners.set(type, listener);
  globalThis.removeEventListener = (type) => listeners.delete(type);
  t.after(() => Object.assign(globalThis, { addEventListener: undefined, removeEventListener: undefined }));
  const emit = (type) => listeners.get(type)({ type });
  const f = start(t, { minBackoffMs: 30_000 });
  emit("online"); // the handshake began on the previous network
  f.fire(0, 0);
  f.open();
  f.receive(heartbeat);
  f.pass(15_000);
  emit("visibilitychange");
  f.fire(1000, 1000);
  emit("online"); // ends the backoff
  f.fire(0, 0);
  f.reject(429, { "retry-after": "9" });
  emit("online");
  f.fire(9000, 9000);
  f.open();
  emit("visibilitychange");
  f.receive(heartbeat); // may have arrived before the sleep
  f.fire(7000, 7000);
  f.fire();
  f.open();
  f.receive(status("queued")); // a waiting room
  emit("online");
  assert.ok(f.idle());
  f.session.close();
  assert.equal(listeners.size, 0);
});

test("an unavailable session is retried every few seconds", (t) => {
  const f = start(t);
  for (let i = 0; i < 20; i++) {
    if (i % 2) f.reject(503, { "retry-after": "1" });
    else f.drop(); // a browser hides the response
    f.fire(1000, 5000);
  }
});

test("no command is repeated into or out of an unrecorded socket", (t) => {
  const f = start(t, { allowUnrecorded: true, after: "7-3" });
  assert.equal(f.socket.url.searchParams.get("on_store_failure"), "relay");
  f.open();
  f.session.send(1, "earlier");
  f.reconnect();
  f.session.send(1, "dropped");
  const sent = [];
  f.socket.send = (text) => sent.push(`${JSON.parse(text).type} ${JSON.parse(text).message_id}`);
  f.receive(heartbeat, status("unrecorded", { stream_id: "2-0" }), { type: "command_relayed", message_id: "dropped" }, event("a", "2-2"));
  f.session.send(1, "unconfirmed");
  assert.deepEqual(sent, ["relay dropped", "relay unconfirmed"]);
  f.drop();
  f.session.send(1, "later");
  f.fire();
  f.open();
  assert.equal(f.after(), "2-2");
  assert.deepEqual(f.socket.sent, ["later"]);
  assert.deepEqual(f.handled, ["maybe_executed earlier", "command_relayed dropped", "event a", "maybe_executed unconfirmed"]);
});
