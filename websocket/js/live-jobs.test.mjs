// Run with: node --test live-jobs.test.mjs

import assert from "node:assert/strict";
import { test } from "node:test";

import { ResumingWebSocket } from "./aquifer.mjs";
import { start } from "./fake-site.mjs";

const about = (fields) => ({ type: "job", job_id: "j", ...fields });
const FIRST = about({ idempotent_key: "answer" });
const text = (offset, text, attempt = 1) => about({ attempt, response_status: 200, offset, text });
const final = (payload) => ({ type: "event", message_id: "job:j", stream_id: "7-1", payload });
const completed = (body, more) => final({ status: "completed", response_status: 200, body, ...more });
const CANCEL = { type: "cancel", job_id: "j" };

// open returns a socket that has shown a job. f.bodies has the outcome of each response.
async function open(t) {
  const f = start(t, { session: "s", live: true, reconnect: true });
  f.bodies = [];
  f.ws.onmessage = ({ lastEventId }) => f.seen.push(lastEventId);
  f.ws.onjob = ({ job }) => {
    f.job = job;
    f.seen.push(`job ${job.id} ${job.idempotentKey}`);
    job.onprogress = () => f.seen.push(`${job.progress.finished} of ${job.progress.total}`);
    job.onresponse = () => f.bodies.push(job.response.text().catch((error) => error.name));
    job.onend = () => f.seen.push("end");
  };
  assert.match(f.socket.url, /aqueduct_live=true/);
  assert.deepEqual(await f.connect(FIRST), ["open", "job j answer"]);
  f.reconnect = (...entries) => {
    f.drop();
    f.nextAttempt();
    return f.connect(...entries);
  };
  return f;
}

test("live needs a named session", (t) => {
  start(t);
  assert.throws(() => new ResumingWebSocket("ws://site", { live: true }), /live needs the option session/);
});

test("a job has its progress and a response for each start, and ends before its final event", async (t) => {
  const f = await open(t);
  f.receive(about({ progress: { total: 30, finished: 17, failed: 1 } }), text(0, "The first"), text(0, "Another", 2));
  assert.deepEqual(await f.events(), ["17 of 30"]);
  assert.deepEqual(await f.reconnect(FIRST), []);
  f.receive(text(0, "Another", 2), text(7, " run", 2), completed("Another run"));
  assert.deepEqual(await f.events(), ["end", "job:j"]);
  assert.deepEqual(await Promise.all(f.bodies), ["AbortError", "AbortError", "Another run"]);
});

for (const [name, away, last, want] of [
  ["the rest of the text", true, completed("So far, so good"), ["So far, so good"]],
  ["another run", true, completed("Another run"), ["AbortError", "Another run"]],
  ["a cut body", false, completed("So", { body_truncated: true }), ["So far"]],
  ["a cut body after an absence", true, completed("So", { body_truncated: true }), ["AbortError"]],
  ["a cancellation", false, final({ status: "failed", reason: "cancelled" }), ["AbortError"]],
  ["no final event", false, about({ gone: true }), ["AbortError"]],
]) {
  test(`a response ends with ${name}`, async (t) => {
    const f = await open(t);
    f.receive(text(0, "So far"));
    await (away ? f.reconnect(last) : f.receive(last));
    await f.events();
    assert.deepEqual([await Promise.all(f.bodies), f.job.ended], [want, true]);
  });
}

test("a closed socket ends its jobs", async (t) => {
  const f = await open(t);
  f.receive(text(0, "So far"));
  await f.events();
  f.ws.close();
  assert.equal((await f.events())[0], "end");
  assert.deepEqual(await Promise.all(f.bodies), ["AbortError"]);
});

test("a cancellation is repeated after a reconnect and a failure, until the job ends", async (t) => {
  const f = await open(t);
  f.job.cancel();
  assert.deepEqual(f.socket.sent, [CANCEL]);
  await f.reconnect();
  assert.deepEqual(f.socket.sent, [], "a node of an earlier release would close the socket");
  f.receive(FIRST, { type: "error", reason: "cancel_failed", job_id: "j" });
  f.wait(1000);
  assert.deepEqual(f.socket.sent, [CANCEL, CANCEL]);
  f.receive(final({ status: "failed" }), { type: "error", reason: "not_live", job_id: "j" });
  assert.deepEqual(await f.events(), ["end", "job:j"]);
  f.job.cancel();
  assert.deepEqual([f.socket.sent.length, f.ws.readyState], [2, f.ws.OPEN]);
});
