// The client with the polyfills of React Native and Expo, and a real node.

import assert from "node:assert/strict";
import { once } from "node:events";
import type http from "node:http";
import { text } from "node:stream/consumers";
import { afterEach, type TestContext, test } from "node:test";
import type { ReplayInit } from "aquifer-client";
import type NodeSocket from "ws";
import { type Link, start, startLink, startSite, TOKEN } from "./harness.ts";
import { type Phone, type PhoneOptions, startPhone } from "./phone.ts";

const { site, backend, server } = await startSite();
afterEach(() => backend.removeAllListeners("connection"));
server.removeAllListeners("request");
server.on("request", (request, response) => {
  if (!request.url?.startsWith("/chat")) return void response.end();
  response.writeHead(200, { "Content-Type": "text/event-stream" });
  response.write("data: é\n\n");
  server.emit("chat", request, response);
});
const { node, endpoint } = await start({
  AQUIFER_WS_DEFAULT_UPSTREAM: `ws://127.0.0.1:${(server.address() as { port: number }).port}`,
  AQUIFER_WS_DEFAULT_UPSTREAM_PROTOCOL: "raw",
});

const QUESTION = { method: "POST", body: "question" };
const ANSWER = "data: é\n\ndata: end\n\n";
// Expo Router sets location to the development server, and wraps fetch.
const ROUTER = `
  globalThis.location = new URL("http://127.0.0.1:8081");
  globalThis.fetch = ((inner) => (...args) => inner(...args))(fetch);`;
const WITHOUT_EVENTS = "delete globalThis.Event; delete globalThis.EventTarget;";
// The signals of React Native 0.86 store no reason.
const WITHOUT_REASONS = "delete AbortSignal.prototype.reason; delete AbortSignal.prototype.throwIfAborted;";

async function nextChat(): Promise<{ question: string; backend: http.ServerResponse }> {
  const [request, backend] = await once(server, "chat");
  return { question: await text(request), backend };
}

/** Starts a chat through a link of its own. */
async function ask(t: TestContext, phone: Phone, init: ReplayInit = {}) {
  const link = await startLink(t, site);
  const asking = phone.client.replayFetch(`${link.url}/chat`, { ...QUESTION, ...init });
  const [{ backend }, response] = await Promise.all([nextChat(), asking]);
  t.after(() => backend.end());
  return { link, backend, response };
}

/** Cuts the link, and ends the answer while the phone is away. */
function interrupt(link: Link, backend: http.ServerResponse): void {
  link.cut();
  backend.end("data: end\n\n");
}

const apps: [string, PhoneOptions, boolean][] = [
  ["Expo", {}, false],
  ["Expo Router", { setup: ROUTER }, true],
  ["Expo without global events", { setup: WITHOUT_EVENTS }, false],
  ["Expo with React Native's fetch", { setup: "globalThis.fetch = () => Promise.reject()" }, true],
];
for (const [name, options, needsTransport] of apps) {
  test(`${name}: replayFetch streams an answer through a cut`, async (t) => {
    const phone = startPhone(options);
    const { link, backend, response } = await ask(
      t,
      phone,
      needsTransport ? { replayTransport: phone.expoFetch() } : {},
    );
    const reader = response.body?.pipeThrough(new phone.globals.TextDecoderStream()).getReader() ?? assert.fail();
    let answer = (await reader.read()).value;
    interrupt(link, backend);
    for (let next = await reader.read(); !next.done; next = await reader.read()) answer += next.value;
    assert.deepEqual([answer, phone.warnings], [ANSWER, []]);
    assert.equal(link.requests.filter((line) => line.startsWith("POST /chat")).length, 1);
  });
}

test("a resumed response has the standard methods", async (t) => {
  const { link, backend, response } = await ask(t, startPhone());
  const clone = response.clone();
  interrupt(link, backend);
  assert.deepEqual([response.status, response.bodyUsed, await response.text()], [200, false, ANSWER]);
  assert.equal(Buffer.from(await clone.arrayBuffer()).toString(), ANSWER);
  assert.equal(response.bodyUsed, true);
  await assert.rejects(response.json(), { name: "TypeError" });
});

test("replayFetch resumes a Request", async (t) => {
  const { client, globals } = startPhone({ setup: "globalThis.location = new URL('http://127.0.0.1:8081')" });
  const link = await startLink(t, site);
  const asking = client.replayFetch(new globals.Request(`${link.url}/chat`, QUESTION));
  const [{ question, backend }, response] = await Promise.all([nextChat(), asking]);
  interrupt(link, backend);
  assert.deepEqual([question, await response.text()], ["question", ANSWER]);
});

test("an abort rejects with an AbortError, and stops the backend", async (t) => {
  const phone = startPhone({ setup: WITHOUT_REASONS });
  const stop = new phone.globals.AbortController();
  const { backend, response } = await ask(t, phone, { signal: stop.signal });
  const reading = response.text();
  stop.abort();
  await Promise.all([assert.rejects(reading, { name: "AbortError" }), once(backend, "close")]);
});

test("ReplayEventSource continues through a cut", async (t) => {
  const phone = startPhone({ setup: ROUTER });
  const link = await startLink(t, site);
  const source = new phone.client.ReplayEventSource(`${link.url}/chat`, { replayTransport: phone.expoFetch() });
  t.after(() => source.close());
  const next = () =>
    new Promise((resolve, reject) => {
      source.onmessage = ({ data }) => resolve(data);
      source.onerror = reject;
    });
  const [{ backend }, first] = await Promise.all([nextChat(), next()]);
  interrupt(link, backend);
  assert.deepEqual([first, await next()], ["é", "end"]);
});

test("a fetch that may not stream gets no mark, and one warning", async () => {
  const { client, warnings, plainRequests } = startPhone({ bare: true });
  void client.replayFetch(`${site}/chat`, QUESTION);
  void client.replayFetch(`${site}/chat`, QUESTION);
  await new Promise(setImmediate);
  assert.deepEqual(plainRequests, [`${site}/chat`, `${site}/chat`]);
  assert.match(warnings.join("\n"), /^[^\n]*expo\/fetch[^\n]*replayTransport[^\n]*$/);
});

test("without secure random numbers, the error says what to install", async () => {
  const { client } = startPhone({ withoutCrypto: true });
  const error = /expo-crypto.*react-native-get-random-values/;
  assert.throws(() => new client.Session({ url: node, sessionId: "s" }).send(1), error);
  assert.throws(() => new client.ResumingWebSocket(site), error);
  assert.throws(() => new client.ReplayEventSource(site).close(), error);
  await assert.rejects(client.replayFetch(site, QUESTION), error);
});

test("resumingFetch continues a call through a cut", async (t) => {
  const [{ client }, link, target] = [startPhone(), await startLink(t, node), endpoint()];
  const init = { ...QUESTION, headers: { "X-Aqueduct-Token": TOKEN, "X-Stainless-Retry-Count": "1" } };
  const calling = client.resumingFetch()(`${link.url}/via/mock${target.path}`, init);
  const call = await Promise.race([target.next(), calling as Promise<never>]);
  call.response.writeHead(200, { "Content-Type": "text/event-stream" }).write("data: é\n\n");
  const response = await calling;
  interrupt(link, call.response);
  assert.deepEqual([await response.text(), call.body, target.count], [ANSWER, "question", 1]);
});

test("Client waits for a job, until its signal aborts", async () => {
  const [{ client, globals }, target] = [startPhone({ setup: WITHOUT_REASONS }), endpoint()];
  const jobs = new client.Client(node, { token: TOKEN });
  const { job_id } = await jobs.submit(target.job());
  const stop = new globals.AbortController();
  const waiting = jobs.wait(job_id, { signal: stop.signal });
  stop.abort();
  await assert.rejects(waiting, { name: "AbortError" });
  (await target.next()).response.end("done");
  assert.equal((await jobs.wait(job_id)).status, "completed");
});

/** Makes the backend echo, and returns its close code. */
function echo(): Promise<number> {
  return new Promise((resolve) => {
    backend.once("connection", (peer: NodeSocket) => {
      peer.on("message", (data, binary) => peer.send(data, { binary })).on("close", resolve);
    });
  });
}

for (const [name, bare] of Object.entries({ Expo: false, "React Native": true })) {
  test(`${name}: a Session continues after a cut, and after it has left`, async (t) => {
    const [{ client }, link, closed] = [startPhone({ bare }), await startLink(t, node), echo()];
    const session = new client.Session({ url: link.url, sessionId: name, token: TOKEN });
    t.after(() => session.close());
    const received: unknown[] = [];
    const exchange = (payload: number, then: () => void) => {
      session.send(payload);
      return session.run((message) => {
        if (message.type === "loss") assert.fail(message.reason);
        if (message.type === "event" && received.push(message.payload)) then();
      });
    };
    await exchange(1, () => {
      if (received.length > 1) return session.close();
      link.cut();
      session.send(2);
    });
    await exchange(3, () => session.close(4000));
    assert.deepEqual([received, await closed], [[1, 2, 3], 4000]);
  });

  test(`${name}: ResumingWebSocket carries text and bytes through a cut`, async (t) => {
    const [{ client }, link, closed] = [startPhone({ bare }), await startLink(t, site), echo()];
    const socket = new client.ResumingWebSocket(`${link.url}/ws?room=1`);
    t.after(() => socket.close());
    const next = (type: "open" | "message") =>
      new Promise<{ data: ArrayBuffer }>((resolve) => socket.addEventListener(type, resolve as never, { once: true }));
    await next("open");
    socket.send("text");
    assert.equal((await next("message")).data, "text");
    link.cut();
    socket.send(Uint8Array.of(0, 255));
    assert.deepEqual([...new Uint8Array((await next("message")).data)], [0, 255]);
    socket.close(3000);
    assert.equal(await closed, 3000);
  });
}
