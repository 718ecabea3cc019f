// Run with: node --test heartbeats.test.mjs

import assert from "node:assert/strict";
import { test } from "node:test";

import { event, fakeWindow, start } from "./fake-site.mjs";

const ENGINE = { url: "wss://site/socket.io/?EIO=4&transport=websocket", ping: "2", pong: "3" };
const CABLE = { url: "wss://site/cable", protocols: ["actioncable-v1-json"], ping: '{"type":"ping","message":1}' };
const STEP_MS = 100;

// watch opens a socket whose page answers pings, and notes their times.
async function watch(t, { url, protocols, ping, pong, interval }) {
  const f = start(t, {}, url, protocols);
  await f.connect();
  const openedAt = f.now;
  let sequence = 0;
  f.pings = [f.now];
  f.next = (payload) => event(++sequence, payload);
  f.longestGap = () => Math.max(...f.pings.map((at, i) => (f.pings[i + 1] ?? f.now) - at));
  f.ws.onmessage = ({ data }) => {
    if (data === "0") return;
    f.pings.push(f.now);
    if (pong) f.ws.send(pong);
  };
  // Plays a node whose backend pings unless it is frozen.
  f.online = async (ms, { busy, frozen } = {}) => {
    for (const end = f.now + ms; f.now < end; ) {
      f.wait(STEP_MS);
      if ((f.now - openedAt) % 5000 === 0) f.receive({ type: "heartbeat" });
      if (busy) f.receive(f.next("0"));
      if ((f.now - openedAt) % interval === 0 && !frozen) {
        f.receive(f.next(ping));
        await f.events();
        f.confirm();
      }
    }
  };
  return f;
}

for (const library of [
  { name: "Socket.IO", ...ENGINE, interval: 25_000, limit: 45_000 },
  { name: "NiceGUI", ...ENGINE, interval: 4000, limit: 6000 },
  { name: "ActionCable", ...CABLE, interval: 3000, limit: 6000 },
]) {
  test(`${library.name} gets its pings through a silent cut at any time`, async (t) => {
    for (let before = 0; before < 3 * library.interval; before += library.interval * 0.3) {
      const f = await watch(t, library);
      await f.online(before, { busy: true });
      f.wait(90_000);
      f.nextAttempt();
      const count = f.pings.length;
      await f.connect(f.next(library.ping), f.next(library.ping), f.next(library.ping));
      assert.deepEqual([f.pings.length - count, f.socket.sent.length], [1, library.pong ? 1 : 0]);
      await f.online(2 * library.interval);
      assert.ok(f.longestGap() < library.limit, `a cut after ${before} ms left a gap of ${f.longestGap()} ms`);
    }
  });

  test(`${library.name} gets only real pings while online, and notices a frozen backend`, async (t) => {
    const f = await watch(t, library);
    await f.online(5 * library.interval);
    assert.deepEqual([f.pings.length - 1, f.socket.sent.length], [5, library.pong ? 5 : 0]);
    await f.online(library.interval + library.limit + 6000, { frozen: true });
    assert.ok(f.longestGap() > library.limit);
  });
}

test("a page that wakes gets a ping before its library looks at the clock", async (t) => {
  const dispatch = fakeWindow(t);
  const f = await watch(t, CABLE);
  f.now += 90_000;
  dispatch("visibilitychange");
  assert.equal(f.pings.at(-1), f.now);
});

test("tRPC gets one pong for each ping, unless its backend is frozen", async (t) => {
  const f = start(t);
  await f.connect();
  f.ws.send('{"id":1,"method":"subscription","params":{"path":"feed"}}');
  f.confirm();
  f.wait(5000);
  for (let i = 0; i < 10; i++) {
    f.ws.send("PING");
    f.wait(900);
    assert.deepEqual(await f.events(), ["PONG"]);
    f.wait(5000);
  }
  f.nextAttempt();
  await f.connect();
  assert.deepEqual(f.payloads(), [{ $text: "PING" }]);
  f.receive(event(1, '{"$text":"PONG"}'));
  f.ws.send("PING");
  f.confirm();
  f.wait(2000);
  assert.deepEqual(await f.events(), []);
});

test("a chat's messages are no heartbeats", async (t) => {
  const f = start(t);
  await f.connect(event(1, '"welcome"'));
  f.drop();
  for (const text of ["PING", "PONG", "PING", "3"]) f.ws.send(text);
  f.wait(10_000);
  assert.deepEqual([await f.connect(event(2, '{"$text":"PING"}'), event(3, "2")), f.socket.sent.length], [["PING", "2"], 4]);
});

for (const [protocol, response, ping] of [
  ["json", { $text: "{}\x1e" }, '{"type":6}\x1e'],
  ["blazorpack", { $binary: btoa("{}\x1e") }, "\x02\x91\x06"],
]) {
  test(`SignalR with ${protocol} gets pings through a cut, but none before its handshake has ended`, async (t) => {
    const f = start(t);
    f.ws.binaryType = "arraybuffer";
    await f.connect();
    f.ws.send(`{"protocol":"${protocol}","version":1}\x1e`);
    f.confirm();
    f.wait(7000);
    assert.deepEqual(await f.events(), []);
    f.receive(event(1, JSON.stringify(response)));
    await f.events();
    for (let i = 0; i < 6; i++) {
      f.wait(15_000);
      const received = (await f.events()).map((data) => (typeof data === "string" ? data : String.fromCharCode(...new Uint8Array(data))));
      assert.deepEqual([...new Set(received)], [ping]);
    }
  });
}
