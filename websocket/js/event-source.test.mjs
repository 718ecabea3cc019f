// Tests ReplayEventSource. Run with: node --test event-source.test.mjs

import assert from "node:assert/strict";
import { test } from "node:test";

import { EventParser } from "./event-parser.mjs";
import { openPage, ReplayEventSource } from "./fake-network.mjs";

const EVENT_STREAM = { "content-type": "text/event-stream; charset=utf-8" };

function listen(t) {
  const f = Object.assign(openPage(t), { seen: [], source: new ReplayEventSource("/feed") });
  f.source.onopen = f.source.onerror = ({ type }) => f.seen.push(`${type} ${f.source.readyState}`);
  f.source.onmessage = ({ data }) => f.seen.push(data);
  return f;
}

test("the parser follows the standard wherever a chunk ends", () => {
  const bytes = Buffer.from("\ufeffdata: é\r\ndata:  b:c\r\n\r\n: note\nid: 1\nevent: none\n\ndata\r\revent:x\nid:\0\nretry:5\nretry:6s\ndata:y\n\nid:2\ndata:cut\n");
  for (let end = 0; end < bytes.length; end++) {
    const source = { lastEventId: "0" };
    const parser = new EventParser(source);
    const events = [...parser.parse(bytes.subarray(0, end)), ...parser.parse(bytes.subarray(end))];
    assert.deepEqual(events.map(Object.values), [["message", "é\n b:c", "0"], ["message", "", "1"], ["x", "y", "1"]]);
    assert.deepEqual(source, { lastEventId: "1", retryMs: 5 });
  }
});

test("a cut is invisible, and the stream's end leads to a new request", async (t) => {
  const f = listen(t);
  f.request[0].keep(EVENT_STREAM).write("retry: 50\nid: é\ndata: a");
  await f.pass();
  f.on.resume = (call) => call.keep().write("b\n\n").end();
  f.on.request = (call) => call.echo(204);
  f.request[0].fail();
  await f.pass(50);
  assert.deepEqual([...f.seen, f.request[1].init.headers.get("last-event-id")], ["open 1", "ab", "error 0", "error 2", "\xc3\xa9"]);
  await f.assertClean();
});

test("another content type closes the source and cancels the request", async (t) => {
  const f = listen(t);
  f.request[0].keep({ "content-type": "text/html" });
  await f.assertClean();
  assert.deepEqual([f.seen, f.cancel.length], [["error 2"], 1]);
});

test("no event follows a close in a promise continuation", async (t) => {
  const f = listen(t);
  f.source.addEventListener("message", () => Promise.resolve().then(() => f.source.close()));
  f.request[0].keep(EVENT_STREAM).write("data: last\n\ndata: late\n\n");
  await f.assertClean();
  assert.deepEqual([f.seen, f.request.length, f.cancel.length], [["open 1", "last"], 1, 1]);
});

test("another origin gets a native source, also from a subclass", async (t) => {
  const f = openPage(t);
  globalThis.EventSource = class extends EventTarget {
    #readyState = 0;
    get readyState() { return this.#readyState; }
    close() { this.#readyState = 2; }
  };
  class Feed extends (await import("./event-source.mjs?native")).ReplayEventSource {}
  const feed = new Feed("https://other/feed");
  feed.close();
  assert.deepEqual([feed instanceof Feed, feed.readyState, f.request], [true, Feed.CLOSED, []]);
});
