// The real node, a mock target and a proxy that cuts connections, all on loopback.

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import http from "node:http";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { after, type TestContext } from "node:test";
import type { Submission } from "aquifer-client";
import { WebSocketServer } from "ws";

export const TOKEN = "token-of-the-client-tests";
export const SECRET = `whsec_${Buffer.alloc(32, 7).toString("base64")}`;

// The runner ends a file that times out with SIGTERM, which by default skips the exit handlers.
process.on("SIGTERM", () => process.exit(1));

/** Starts `server` on a free port and returns its URL. */
export async function listen(server: net.Server): Promise<string> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${(server.address() as net.AddressInfo).port}`;
}

/** Runs the binary until the test file ends, and returns the address on which it listens. */
export async function aquifer(args: string[], env: Record<string, string> = {}, config = ""): Promise<string> {
  const cwd = mkdtempSync(join(tmpdir(), "aquifer-"));
  writeFileSync(join(cwd, "aquifer.yaml"), config);
  const child: ChildProcess = spawn(process.env.AQUIFER_BIN ?? assert.fail("AQUIFER_BIN is not set"), args, {
    cwd,
    env,
    stdio: ["ignore", "ignore", "pipe"],
  });
  const exited = once(child, "exit");
  process.on("exit", () => child.kill("SIGKILL"));
  after(async () => {
    child.kill("SIGKILL");
    await exited;
    rmSync(cwd, { recursive: true });
  });
  return new Promise((resolve, reject) => {
    const log: string[] = [];
    createInterface(child.stderr ?? assert.fail()).on("line", (line) => {
      log.push(line);
      const address = /(?:serving|listening).*?(127\.0\.0\.1:\d+)/.exec(line)?.[1];
      if (address) resolve(`http://${address}`);
    });
    exited.then(() => reject(new Error(`aquifer exited:\n${log.join("\n")}`)), reject);
  });
}

/** Starts a WebSocket server, and a node with replay in front of it. The login is the cookie "sid". */
export async function startSite(): Promise<{ site: string; server: http.Server; backend: WebSocketServer }> {
  const server = http.createServer((_, response) => response.end());
  const backend = new WebSocketServer({ server });
  const url = await listen(server);
  after(() => {
    for (const socket of backend.clients) socket.terminate();
    server.close().closeAllConnections();
  });
  const free = net.createServer();
  const site = await listen(free);
  await once(free.close(), "close");
  const route = `{url: "${url}", listen: "${new URL(site).host}", replay: true, login_cookie: sid}`;
  await aquifer(["--config", "aquifer.yaml"], { AQUIFER_LISTEN: "127.0.0.1:0" }, `routes: {site: ${route}}\n`);
  return { site, server, backend };
}

/** A request that the target has received. The test writes the response. */
export interface Call {
  request: http.IncomingMessage;
  body: string;
  response: http.ServerResponse;
  /** Resolves when the response has ended or its connection has closed. */
  closed: Promise<unknown>;
}

/** One path prefix of the target. Each test has its own. */
export class Endpoint {
  readonly path = `/${randomUUID()}`;
  readonly url: string;
  /** The number of requests so far. */
  count = 0;
  readonly #calls: Call[] = [];
  readonly #waiters: ((call: Call) => void)[] = [];

  constructor(target: string) {
    this.url = target + this.path;
  }

  add(call: Call): void {
    this.count++;
    const waiter = this.#waiters.shift();
    if (waiter) waiter(call);
    else this.#calls.push(call);
  }

  /** Waits for the next request. */
  async next(): Promise<Call> {
    return this.#calls.shift() ?? new Promise((resolve) => this.#waiters.push(resolve));
  }

  /** Returns a job that requests this endpoint. */
  job(fields: Partial<Submission> = {}): Submission {
    return { user_id: this.path, idempotent_key: randomUUID(), method: "POST", url: this.url, ...fields };
  }
}

/** Starts a target, and a node that requires TOKEN and has the routes "mock" and "web" to that target. */
export async function start(env: Record<string, string> = {}): Promise<{ node: string; endpoint(): Endpoint }> {
  const endpoints: Endpoint[] = [];
  const server = http.createServer(async (request, response) => {
    const closed = once(response, "close");
    const endpoint = endpoints.find((e) => request.url?.startsWith(e.path));
    if (endpoint) endpoint.add({ request, response, closed, body: await text(request) });
    else response.writeHead(404).end();
  });
  const target = await listen(server);
  after(() => server.close().closeAllConnections());
  const limits = "{rps: 1000, max_concurrent: 100}";
  const node = await aquifer(
    ["--config", "aquifer.yaml"],
    { AQUIFER_LISTEN: "127.0.0.1:0", AQUIFER_API_TOKENS: TOKEN, AQUIFER_WEBHOOK_SECRET: SECRET, ...env },
    `defaults: ${limits}\nwebhooks: ${limits}\nroutes: {mock: {url: "${target}"}, web: {url: "${target}", api: http}}\n`,
  );
  const endpoint = () => {
    const created = new Endpoint(target);
    endpoints.push(created);
    return created;
  };
  return { node, endpoint };
}

/** A TCP proxy in front of the node. */
export interface Link {
  url: string;
  /** While this is set, new connections are closed at once. */
  down: boolean;
  /** Changes each piece of data that the node sends. */
  rewrite: (data: Buffer) => Buffer;
  /** The request lines that the node has got, without the HTTP version. */
  requests: string[];
  /** Closes every open connection. */
  cut(): void;
}

export async function startLink(t: TestContext, node: string): Promise<Link> {
  const sockets = new Set<net.Socket>();
  const server = net.createServer((client) => {
    if (link.down) return client.once("data", () => client.destroy()).on("error", () => {});
    const upstream = net.connect(Number(new URL(node).port), "127.0.0.1");
    sockets.add(client);
    client.on("data", (data) => link.requests.push(...(data.toString().match(/^[A-Z]+ \S+(?= HTTP\/1)/gm) ?? [])));
    client.pipe(upstream);
    upstream.on("data", (data: Buffer) => client.write(link.rewrite(data)));
    upstream.on("error", () => {}).on("close", () => client.end());
    return client.on("error", () => {}).on("close", () => upstream.destroy());
  });
  const link: Link = {
    url: await listen(server),
    down: false,
    rewrite: (data) => data,
    requests: [],
    cut() {
      for (const socket of sockets) socket.destroy();
      sockets.clear();
    },
  };
  t.after(() => {
    server.close();
    link.cut();
  });
  return link;
}
