// The fixture of the tests of replayFetch and ReplayEventSource.

import assert from "node:assert/strict";

import { fakeClock } from "./fake-site.mjs";

export const RESET = new TypeError("reset");

let current;
globalThis.fetch = (...args) => current.fetch(args);
export const { replayFetch, resumeAnswer } = await import("./replay-fetch.mjs");
export const { ReplayEventSource } = await import("./event-source.mjs");

// A Call is one call of the native fetch, which the test responds to.
class Call {
  constructor(args) {
    this.args = args;
    this.init = args[1] ?? {};
    this.url = new URL(args[0].url ?? args[0], "https://site");
    this.query = Object.fromEntries(this.url.searchParams);
    this.id = this.query.aqueduct_stream ?? this.url.pathname.split("/")[3];
    this.secret = this.init.headers?.["x-aqueduct-stream-secret"];
    this.kind = this.secret ? (this.url.pathname.endsWith("/cancel") ? "cancel" : "resume") : "request";
    this.promise = new Promise((resolve, reject) => Object.assign(this, { resolve, reject }));
    this.init.signal?.addEventListener("abort", () => this.fail(this.init.signal.reason));
  }

  respond(status, headers) {
    const stream = new ReadableStream({ start: (body) => Object.assign(this, { body }) });
    this.response = new Response(status === 204 || this.kind === "cancel" ? null : stream, { status, headers });
    this.resolve(Object.defineProperty(this.response, "url", { value: this.url.href, configurable: true }));
    return this;
  }

  echo(status, headers) {
    return this.respond(status, { "x-aqueduct-stream": this.id, ...headers });
  }

  keep(headers, status = 200) {
    const original = this.kind === "resume" && { "x-aqueduct-stream-original": "status=200" };
    return this.echo(status, { "x-aqueduct-stream-node": "n1", ...original, ...headers });
  }

  write(data) {
    this.body.enqueue(Buffer.from(data));
    return this;
  }

  end() {
    this.body.close();
  }

  fail(error = RESET) {
    this.reject(error);
    this.body?.error(error);
  }
}

// openPage fakes a page of https://site. The handlers in f.on respond to the calls of their kind.
export function openPage(t) {
  const f = { request: [], resume: [], cancel: [], stored: new Map(), on: { cancel: (call) => call.echo(204) } };
  let listeners = [];
  current = f;
  fakeClock(t, f);
  const globals = {
    location: new URL("https://site/"),
    navigator: { onLine: true },
    sessionStorage: { getItem: (key) => f.stored.get(key), setItem: (key, value) => f.stored.set(key, value), removeItem: (key) => f.stored.delete(key) },
    addEventListener: (type, listener, options) => listeners.push({ type, listener, once: options?.once }),
    removeEventListener: (type, listener) => {
      listeners = listeners.filter((other) => other.type !== type || other.listener !== listener);
    },
  };
  for (const [name, value] of Object.entries(globals)) Object.defineProperty(globalThis, name, { value, configurable: true });
  f.dispatch = (type, fields) => {
    for (const { listener, once } of listeners.filter((other) => other.type === type)) {
      if (once) globals.removeEventListener(type, listener);
      listener({ type, ...fields });
    }
  };
  f.fetch = (args) => {
    const call = Object.assign(new Call(args), { at: f.now });
    f[call.kind].push(call);
    f.on[call.kind]?.(call);
    return call.promise;
  };
  f.pass = async (ms = 0) => {
    const end = f.now + ms;
    for (await settle(4); f.nextAt() <= end; await settle(1)) f.fire();
    await settle(4);
    f.now = end;
  };
  f.assertClean = async () => {
    await f.pass();
    assert.deepEqual([f.idle(), listeners], [true, []]);
  };
  return f;
}

async function settle(tasks) {
  for (let i = 0; i < tasks; i++) await new Promise(setImmediate);
}
