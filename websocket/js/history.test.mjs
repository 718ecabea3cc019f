// Run with: node --test history.test.mjs

import assert from "node:assert/strict";
import { test } from "node:test";

import { ResumingWebSocket } from "./aquifer.mjs";
import { ABNORMAL, command, event, failed, loss, start, status } from "./fake-site.mjs";

const WHOLE = { trimmed: false, unavailable: false, lost: false, earlier: false };
const appended = (n, id) => ({ type: "event", message_id: id, stream_id: `7-${n}`, payload: n });
const unrecorded = (f) => {
  f.socket.onopen();
  f.receive({ type: "heartbeat" }, status("unrecorded", { stream_id: "3-0" }), status("connected"));
  return f.events();
};

// position returns the handshake's parameters that select a part of the history.
function position({ socket }) {
  return [...socket.url.matchAll(/aqueduct_((?:after|last|from|until)=[^&]*)/g)].map(([, found]) => found).join(" ");
}

// replay begins a connection whose status replaying has these fields.
function replay(f, fields, ...entries) {
  const { epoch = "7" } = fields;
  f.socket.onopen();
  f.receive({ type: "heartbeat" }, status("replaying", { epoch, ...fields }), ...entries);
  f.receive(status("replay_complete", { epoch }));
}

function connect(f, fields, ...entries) {
  replay(f, fields, ...entries);
  f.receive(status("connected"));
  return f.events();
}

async function reopen(f) {
  assert.deepEqual(await f.events(), []);
  assert.equal(f.ws.readyState, f.ws.OPEN);
  f.nextAttempt();
}

test("the options for a history are checked", (t) => {
  start(t);
  const open = (options) => () => new ResumingWebSocket("ws://site", { session: "s", ...options });
  assert.throws(open({ last: 0 }), /last must be a positive integer, got 0/);
  assert.throws(open({ from: "7&x" }), /from must be <integer>-<integer>, got 7&x/);
  assert.throws(open({ from: "7-1", last: 1 }), /only one of/);
  assert.throws(open({ session: undefined, reconnect: true }), /reconnect needs the option session/);
});

test("only a message that no backend has sent has an ID, and each has a cursor", async (t) => {
  const f = start(t, { session: "s" });
  f.ws.onmessage = ({ lastEventId, cursor }) => f.seen.push([lastEventId, cursor]);
  const forged = { ...appended(3, "job:x"), generation: 1 };
  const seen = await f.connect(appended(1, "append:a"), appended(2, "job:j"), forged);
  assert.deepEqual(seen, ["open", ["append:a", "7-1"], ["job:j", "7-2"], ["", "7-3"]]);
  f.receive(status("unrecorded", { stream_id: "3-0" }), { ...forged, stream_id: "3-1" });
  assert.deepEqual(await f.events(), [["", "7-3"]], "a later socket cannot start from an unrecorded message");
});

for (const [options, query] of [[{ last: 2 }, "last=2"], [{ from: "7-4" }, "from=7-4"]]) {
  test(`a socket opens with ${query}, and resumes with only its cursor`, async (t) => {
    const f = start(t, { session: "s", ...options });
    assert.equal(position(f), query);
    assert.deepEqual(await connect(f, { stream_id: "7-4", earlier: 4 }), ["open"]);
    assert.deepEqual(f.ws.history, { ...WHOLE, earlier: true });
    f.drop();
    f.nextAttempt();
    assert.equal(position(f), "after=7-4");
  });
}

test("history reports what the page lacks", async (t) => {
  for (const [options, open, want] of [
    [{}, (f) => f.connect(event(1, "1"), loss(2, "backend_lost")), {}],
    [{}, (f) => connect(f, { oldest: "7-9" }), { trimmed: true }],
    [{}, (f) => f.connect(loss(1, "transcript_lost")), { lost: true }],
    [{}, (f) => f.connect(event(1, "1"), event(1, "2").replace('"7-1"', '"8-1"')), { lost: true }],
    [{}, unrecorded, { unavailable: true }],
    [{ from: "6-5" }, (f) => connect(f, { stream_id: "7-0" }), { lost: true }],
    [{ from: "7-5" }, (f) => connect(f, { stream_id: "7-8", oldest: "7-9" }), { trimmed: true, lost: true }],
  ]) {
    const f = start(t, { session: "s", ...options });
    await open(f);
    assert.deepEqual(f.ws.history, { ...WHOLE, ...want });
  }
});

test("an inbox that reaches no node reports that after a failed attempt, and not after a mere drop", async (t) => {
  const f = start(t, { session: "s", reconnect: true });
  await f.connect();
  f.drop();
  f.nextAttempt();
  assert.equal(f.ws.history.unavailable, false);
  f.drop();
  f.nextAttempt();
  assert.equal(f.ws.history.unavailable, true);
  await f.connect();
  assert.equal(f.ws.history.unavailable, false);
});

test("an inbox whose node is down reports that before it opens, and while it is open", async (t) => {
  const f = start(t, { session: "s", reconnect: true });
  f.ws.onhistory = () => f.seen.push(`unavailable ${f.ws.history.unavailable}`);
  for (const [after, opened] of [["", ["open"]], ["after=7-0", []]]) {
    for (let i = 0; i < 2; i++) {
      f.reject(failed("handshake_rejected", 503));
      f.nextAttempt();
    }
    assert.deepEqual([await f.events(), position(f)], [["unavailable true"], after]);
    assert.deepEqual(await f.connect(), [...opened, "unavailable false"]);
    f.drop();
    f.nextAttempt();
  }
});

test("earlier pages back on sockets of its own, one call after another", async (t) => {
  const f = start(t, { session: "s", sent: true, last: 1 });
  await connect(f, { stream_id: "7-5", earlier: 5 }, event(6, "6"));
  const calls = [f.ws.earlier(2), f.ws.earlier(9), f.ws.earlier(1)];
  for (const [query, fields, ...entries] of [
    ["until=7-5 last=2", { stream_id: "7-3", earlier: 3 }, loss(4, "backend_lost"), event(5, "5")],
    ["until=7-3 last=1", { stream_id: "7-2", earlier: 2 }, command(3, "c", 3)],
    ["until=7-2 last=9", { stream_id: "7-1", oldest: "7-2" }, appended(2, "job:j")],
  ]) {
    await f.events();
    assert.equal(position(f), query);
    assert.doesNotMatch(f.socket.url, /on_store_failure/);
    replay(f, fields, ...entries);
  }
  const pages = (await Promise.all(calls)).map((page) => page.map((e) => `${e.type} ${e.data} ${e.lastEventId}`));
  assert.deepEqual(pages, [["sent 3 ", "message 5 "], ["message 2 job:j"], []]);
  assert.deepEqual([f.ws.history, await f.events(), f.sockets[0].closedWith], [{ ...WHOLE, trimmed: true }, [], undefined]);
});

test("a failed call of earlier skips nothing", async (t) => {
  const f = start(t, { session: "s", last: 1 });
  await connect(f, { stream_id: "7-5", earlier: 5 });
  const failing = assert.rejects(f.ws.earlier(2), /handshake_rejected/);
  await f.events();
  replay(f, { stream_id: "7-4", earlier: 4 }, loss(5, "backend_lost"));
  await f.events();
  f.reject(failed("handshake_rejected", 503));
  await failing;
  f.ws.earlier(2);
  await f.events();
  assert.equal(position(f), "until=7-5 last=2");
});

for (const [name, from, end] of [
  ["a crash of the backend", "7-3", (f) => f.receive(loss(3, "backend_lost"))],
  ["a close of the backend", "7-3", (f) => f.receive(loss(3, "backend_closed", { code: 1000 }))],
  ["the code 4502", "7-2", (f) => f.drop(4502)],
  ["a replay gap", "7-2", (f) => f.receive(failed("replay_gap"))],
]) {
  test(`reconnect opens again after ${name}, and repeats no message`, async (t) => {
    const f = start(t, { session: "s", last: 5, reconnect: true });
    f.ws.onreconnect = ({ type }) => f.seen.push(type);
    assert.deepEqual(await connect(f, { stream_id: "7-1" }, event(2, "2")), ["open", "2"]);
    end(f);
    f.ws.send("meanwhile");
    await reopen(f);
    replay(f, { stream_id: from }, appended(4, "job:j"));
    f.drop();
    await reopen(f);
    assert.equal(position(f), `from=${from}`);
    const seen = await connect(f, {}, event(2, "2"), loss(3, "backend_lost"), appended(4, "job:j"));
    assert.deepEqual([seen, f.payloads(), f.ws.history], [["reconnect", "4"], [{ $text: "meanwhile" }], WHOLE]);
  });
}

test("reconnect outlasts any outage, also before the first open", async (t) => {
  const f = start(t, { session: "s", reconnect: true });
  for (const since = f.now; f.now - since < 700_000; f.nextAttempt()) {
    if (f.now - since < 60_000) f.reject(failed("backend_refused", 502));
    else f.drop();
  }
  assert.deepEqual(await f.connect(), ["open"]);
});

test("reconnect gets the history once it is available", async (t) => {
  const f = start(t, { session: "s", last: 5, reconnect: true });
  await f.events();
  f.drop();
  f.nextAttempt();
  await unrecorded(f);
  f.ws.send("unconfirmed");
  f.drop(4502);
  f.ws.send("unsent");
  await reopen(f);
  assert.deepEqual([await unrecorded(f), f.payloads(), f.ws.bufferedAmount], [[], [{ $text: "unsent" }], 6]);
  f.drop(4502);
  await reopen(f);
  assert.equal(position(f), "last=5");
  assert.deepEqual(await connect(f, { stream_id: "7-1", earlier: 1 }, appended(2, "job:j")), ["2"]);
  assert.deepEqual(f.ws.history, { ...WHOLE, earlier: true });
});

test("reconnect neither skips nor repeats what the store got while it seemed to fail", async (t) => {
  const f = start(t, { session: "s", reconnect: true });
  await f.connect(event(1, "1"));
  f.receive(status("unrecorded", { stream_id: "3-0" }), event(2, "2").replace("7-2", "3-1"));
  assert.deepEqual(await f.events(), ["2"]);
  f.drop(1012);
  await reopen(f);
  assert.equal(position(f), "from=7-1");
  const afterRestart = event(2, "5").replace("7-2", "7-5");
  const entries = [event(2, "2"), appended(3, "job:j"), loss(4, "store_unavailable"), afterRestart];
  assert.deepEqual(await connect(f, { stream_id: "7-1" }, ...entries), ["3", "5"]);
});

test("reconnect backs off from a backend that closes at once", async (t) => {
  const f = start(t, { session: "s", reconnect: true });
  const since = f.now;
  for (let n = 1; n <= 10; n++) {
    await f.connect();
    f.receive(loss(n, "backend_lost"));
    await reopen(f);
  }
  assert.ok(f.now - since > 12_000, `ten connections in ${f.now - since} ms`);
});

test("reconnect ends with a refusal, and with close", async (t) => {
  for (const [end, want] of [
    [(f) => f.receive(loss(1, "backend_closed", { code: 4403 })), ["close 4403  true"]],
    [(f) => f.receive(loss(1, "backend_closed", { code: 1008 })), ["close 1008  true"]],
    [(f) => f.receive(failed("handshake_rejected", 403)), ABNORMAL],
    [(f) => f.receive(status("unrecorded", { stream_id: "3-0" }), loss(1, "backend_closed", { code: 1000 })), ["close 1000  true"]],
    [(f) => [f.drop(4502), setImmediate(() => f.ws.close())], ["close 1006  false"]],
  ]) {
    const f = start(t, { session: "s", reconnect: true });
    await f.connect();
    end(f);
    assert.deepEqual([await f.events(), f.idle()], [want, true]);
  }
});
