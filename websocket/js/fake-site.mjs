// The fixture of the tests of ResumingWebSocket.

import assert from "node:assert/strict";

import { ResumingWebSocket } from "./aquifer.mjs";

const realNow = Date.now;

export const status = (state, more) => ({ type: "status", state, ...more });
export const event = (n, payload) => `{"type":"event","message_id":"${n}","stream_id":"7-${n}","payload":${payload},"generation":1}`;
export const command = (n, id, payload) => ({ type: "command", message_id: id, stream_id: `7-${n}`, payload });
export const loss = (n, reason, more) => ({ type: "loss", stream_id: `7-${n}`, reason, ...more });
export const failed = (reason, code, error) => ({ type: "error", reason, error, code, retry_after_ms: 1000 });
export const ABNORMAL = ["error", "close 1006  false"];

// start opens a socket to a fake node, with a clock that only the test moves. options.open replaces the constructor.
export function start(t, options = {}, url = "https://site/chat", protocols = undefined) {
  const f = { sockets: [], seen: [], logged: [], respond: () => Promise.reject(new TypeError("offline")) };
  fakeClock(t, f);
  t.mock.method(globalThis, "fetch", async (url, { method }) => ({ url, headers: new Set(), ...(await f.respond(new URL(url), method)) }));
  t.mock.method(console, "error", (line) => f.logged.push(line));
  class FakeSocket {
    sent = [];
    notices = [];
    protocol = "aqueduct.v1";
    constructor(url, offered) {
      Object.assign(this, { url, offered });
      f.sockets.push(this);
      f.socket = this;
    }
    send(text) {
      const message = JSON.parse(text);
      if (["opened", "leaving"].includes(message.type)) this.notices.push(message.message_id);
      else this.sent.push(message);
    }
    close(...args) { this.closedWith ??= args; }
  }
  const all = { WebSocket: FakeSocket, ...options };
  if (options.open) f.ws = options.open(FakeSocket);
  else f.ws = protocols ? new ResumingWebSocket(url, protocols, all) : new ResumingWebSocket(url, all);
  f.ws.onopen = f.ws.onerror = ({ type }) => f.seen.push(type);
  f.ws.onmessage = ({ data }) => f.seen.push(data);
  f.ws.onsent = ({ data }) => f.seen.push(`sent ${data}`);
  f.ws.onclose = ({ code, reason, wasClean }) => f.seen.push(`close ${code} ${reason} ${wasClean}`);
  f.events = async () => {
    for (let i = 0; i < 3; i++) await new Promise(setImmediate);
    return f.seen.splice(0);
  };
  f.receive = (...messages) => {
    for (const m of messages) f.socket.onmessage({ data: typeof m === "string" ? m : JSON.stringify(m) });
  };
  f.replay = (...entries) => {
    f.socket.onopen();
    f.receive({ type: "heartbeat" }, status("replaying", { epoch: "7" }), ...entries, status("replay_complete", { epoch: "7" }));
  };
  f.connect = (...entries) => {
    f.replay(...entries);
    f.receive(status("connected", { subprotocol: protocols?.at(-1) }));
    return f.events();
  };
  f.confirm = () => f.receive(...f.socket.sent.map(({ message_id }) => ({ type: "command_recorded", message_id })));
  f.payloads = () => f.socket.sent.map(({ payload }) => payload);
  f.drop = (code = 1006, reason = "") => f.socket.onclose({ code, reason });
  f.reject = (message, code = 1013) => {
    f.socket.onopen();
    f.receive(message);
    f.drop(code);
  };
  f.nextAttempt = () => {
    for (const count = f.sockets.length; f.sockets.length === count; ) f.fire();
  };
  // Fails each attempt until the socket gives up, and returns the seconds that this took.
  f.failUntilClosed = (fail) => {
    const since = f.now;
    for (fail(); !f.idle(); fail()) {
      assert.ok(f.now - since < 3_600_000, "the socket never gives up");
      f.fire();
    }
    return (f.now - since) / 1000;
  };
  return f;
}

// fakeClock replaces the timers and Date.now, and adds their controls to f.
export function fakeClock(t, f) {
  const timers = new Set();
  const nextTimer = () => [...timers].sort((a, b) => a.at - b.at)[0];
  f.now = 1_000_000;
  Date.now = () => f.now; // a mock would record each call
  t.after(() => Object.assign(Date, { now: realNow }));
  t.mock.method(globalThis, "setTimeout", (callback, ms) => {
    const timer = { callback, at: f.now + ms };
    timers.add(timer);
    return timer;
  });
  t.mock.method(globalThis, "clearTimeout", (timer) => timers.delete(timer));
  f.nextAt = () => nextTimer()?.at;
  f.idle = () => timers.size === 0;
  f.fire = () => {
    const timer = nextTimer();
    timers.delete(timer);
    f.now = Math.max(f.now, timer.at);
    timer.callback();
  };
  f.wait = (ms) => {
    const end = f.now + ms;
    while (nextTimer()?.at <= end) f.fire();
    f.now = end;
  };
}

// fakeWindow gives the global object the events of a page, and returns the function that dispatches one.
export function fakeWindow(t) {
  const page = new EventTarget();
  for (const name of ["addEventListener", "removeEventListener"]) {
    globalThis[name] = page[name].bind(page);
    t.after(() => delete globalThis[name]);
  }
  return (type) => page.dispatchEvent(new Event(type));
}
