// ResumingWebSocket with a real node. The tests in websocket/js cover its decisions.

import assert from "node:assert/strict";
import { once } from "node:events";
import { afterEach, test } from "node:test";
import { ResumingWebSocket, type ResumingWebSocketOptions } from "aquifer-client";
import { buildSchema } from "graphql";
import { createClient } from "graphql-ws";
import { useServer } from "graphql-ws/use/ws";
import NodeSocket from "ws";
import { startLink, startSite } from "./harness.ts";

const { site, backend } = await startSite();
afterEach(() => backend.removeAllListeners("connection"));
const webSocketImpl: typeof WebSocket = ResumingWebSocket;

test("graphql-ws continues a subscription through a cut", async (t) => {
  const link = await startLink(t, site);
  let subscriptions = 0;
  async function* count() {
    subscriptions++;
    yield { count: 1 };
    await once(backend, "continue");
    yield* [{ count: 2 }, { count: 3 }];
  }
  const schema = buildSchema("type Query { unused: Int } type Subscription { count: Int }");
  useServer({ schema, roots: { subscription: { count } } }, backend);
  const client = createClient({ url: `${link.url}/graphql`, webSocketImpl, retryAttempts: 0 });
  t.after(() => client.dispose());
  const counts: unknown[] = [];
  for await (const { data } of client.iterate({ query: "subscription { count }" })) {
    if (counts.push(data?.count) > 1) continue;
    link.cut();
    backend.emit("continue");
  }
  assert.deepEqual([counts, subscriptions, link.requests.length], [[1, 2, 3], 1, 2]);
});

test("a message that is followed at once by close arrives before the close code", async () => {
  const received: string[] = [];
  const closed = new Promise((resolve) => {
    backend.on("connection", (peer) => {
      peer.on("message", (data) => received.push(String(data)));
      peer.on("close", (code, reason) => resolve([...received, code, String(reason)]));
    });
  });
  const socket = new ResumingWebSocket(site);
  await once(socket, "open");
  socket.send(new Blob(["bytes"]));
  socket.send("text");
  socket.close(3000, "bye");
  assert.deepEqual(await closed, ["bytes", "text", 3000, "bye"]);
});

test("a named session opens again with its history", async () => {
  const answer = ' {"n": 12345678901234567890}\n';
  backend.on("connection", (peer) => {
    peer.on("message", () => {
      peer.send(answer);
      peer.close(4000, "done");
    });
  });
  const open = () =>
    new ResumingWebSocket(site, {
      session: "chat-42",
      sent: true,
      createSocket: (url, protocols) => new NodeSocket(url, protocols, { headers: { Cookie: "sid=ada" } }),
    });
  const first = open();
  first.onopen = () => first.send("question");
  const [{ code, reason, wasClean }] = await once(first, "close");
  assert.deepEqual([code, reason, wasClean], [4000, "done", true]);
  const second = open();
  const history: unknown[] = [];
  second.onsent = second.onmessage = ({ type, data }) => history.push(type, data);
  await once(second, "message");
  second.close();
  assert.deepEqual(history, ["sent", "question", "message", answer]);
});

test("a socket with reconnect outlasts its backend connections, and a later one pages back", async () => {
  let connections = 0;
  backend.on("connection", (peer) => {
    peer.on("message", (data) => {
      peer.send(`${data} back`, () => (++connections === 1 ? peer.terminate() : peer.close(1000)));
    });
  });
  const open = (options: ResumingWebSocketOptions) =>
    new ResumingWebSocket(site, {
      session: "chat-43",
      createSocket: (url, protocols) => new NodeSocket(url, protocols, { headers: { Cookie: "sid=ada" } }),
      ...options,
    });
  const first = open({ reconnect: true });
  const seen: string[] = [];
  first.onmessage = ({ data }) => seen.push(data);
  await once(first, "open");
  for (const question of ["a", "b", "c"]) {
    first.send(question);
    await once(first, "reconnect");
  }
  first.close();
  assert.deepEqual(seen, ["a back", "b back", "c back"]);
  const second = open({ last: 1 });
  const paged: string[] = [];
  second.onmessage = ({ data }) => paged.push(data);
  await once(second, "open");
  while (second.history.earlier) paged.unshift(...(await second.earlier(2)).map(({ data }) => data));
  second.close();
  assert.deepEqual(
    [paged, second.history],
    [seen, { earlier: false, trimmed: false, unavailable: false, lost: false }],
  );
});
