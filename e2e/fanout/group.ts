// Times a group of 1,000 calls and the call that gets their results, through a node and as a flow of BullMQ.
// Usage: node group.ts AQUIFER [ROUNDS]
//
// Both sides call the server in this process, 100 calls at a time. A round lasts from the first submission until the
// last call has arrived. The node and Valkey have their default durability, so only the node syncs each job.

import assert from "node:assert/strict";
import { type ChildProcess, fork, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { createServer, type IncomingMessage, request, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { resolve } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { FlowProducer, type Job, Worker } from "bullmq";

const [MEMBERS, CONCURRENCY, HOST] = [1000, 100, "127.0.0.1"];
const rows = Array.from({ length: MEMBERS }, (_, row) => JSON.stringify({ row }));

/** Uses node:http, which keeps its connections and needs less CPU time than fetch. */
async function post(url: string, body: string): Promise<string> {
  const [response] = (await once(request(url, { method: "POST" }).end(body), "response")) as [IncomingMessage];
  assert.equal(response.statusCode, 200);
  return text(response);
}

async function listen(server: Server): Promise<number> {
  await once(server.listen(0, HOST), "listening");
  return (server.address() as AddressInfo).port;
}

async function freePort(): Promise<number> {
  await using server = createServer();
  return await listen(server);
}

async function work(port: number): Promise<void> {
  const call = async (job: Job) => {
    if (job.name === "member") return post(job.data.url, job.data.body);
    const jobs = Object.values(await job.getChildrenValues()).map((body) => ({ body }));
    return post(job.data.url, JSON.stringify({ jobs }));
  };
  await new Worker("calls", call, { connection: { host: HOST, port }, concurrency: CONCURRENCY }).waitUntilReady();
  process.send?.("ready");
}

type Submit = (target: string, group: string) => Promise<unknown>;

async function startBullMQ(stack: AsyncDisposableStack, cwd: string): Promise<Submit> {
  const port = await freePort();
  const server = spawnSync("valkey-server", ["--version"]).error ? "redis-server" : "valkey-server";
  const valkey = killAtEnd(stack, spawn(server, ["--bind", HOST, "--port", `${port}`], { cwd }));
  for await (const line of valkey.stdout.iterator({ destroyOnReturn: false })) if (line.includes("Ready to")) break;
  await once(killAtEnd(stack, fork(import.meta.filename, ["worker", `${port}`])), "message");
  const flows = stack.adopt(new FlowProducer({ connection: { host: HOST, port } }), (f) => f.close());
  return (target) => {
    const children = rows.map((body) => ({ name: "member", queueName: "calls", data: { url: target, body } }));
    return flows.add({ name: "last", queueName: "calls", data: { url: `${target}last` }, children });
  };
}

async function startNode(stack: AsyncDisposableStack, cwd: string, binary: string): Promise<Submit> {
  const address = `${HOST}:${await freePort()}`;
  writeFileSync(`${cwd}/config`, JSON.stringify({ defaults: { rps: 1_000_000, max_concurrent: CONCURRENCY } }));
  const env = { AQUIFER_LISTEN: address, AQUIFER_LOG_LEVEL: "error" };
  const node = killAtEnd(stack, spawn(binary, ["--config", "config"], { cwd, env, stdio: "inherit" }));
  while (!(await fetch(`http://${address}/ready`).catch(() => null))?.ok) {
    assert.equal(node.exitCode, null, "the node did not start");
    await sleep(50);
  }
  const submit = (jobs: object[]) => post(`http://${address}/jobs/batch`, JSON.stringify({ jobs }));
  return async (url, group) => {
    const job = { user_id: "ada", method: "POST", url };
    await submit(rows.map((body, i) => ({ ...job, idempotent_key: `${group}-${i}`, body, group })));
    await submit([{ ...job, idempotent_key: group, url: `${url}last`, after: group }]); // a request has 1,000 at most
  };
}

function killAtEnd<T extends ChildProcess>(stack: AsyncDisposableStack, child: T): T {
  const exited = once(child, "exit");
  return stack.adopt(child, async () => {
    child.kill("SIGKILL");
    await exited;
  });
}

async function compare(binary: string, rounds: number): Promise<boolean> {
  await using stack = new AsyncDisposableStack();
  const folder = stack.use(mkdtempDisposableSync(`${tmpdir()}/aquifer-e2e-`)).path;
  const target = createServer(async (request, response) => {
    const body = await text(request);
    response.end(request.url === "/last" ? "" : body);
    if (request.url === "/last") target.emit("last", body);
  });
  const url = `http://${HOST}:${await listen(stack.use(target))}/`;
  const [node, bullmq] = [await startNode(stack, folder, binary), await startBullMQ(stack, folder)];
  const time = async (submit: Submit, group: string) => {
    const began = performance.now();
    const last = once(target, "last", { signal: AbortSignal.timeout(60_000) });
    const [[body]] = await Promise.all([last, submit(url, group)]);
    const took = performance.now() - began;
    const results = JSON.parse(body).jobs.map((job: { body: string }) => job.body);
    assert.deepEqual(results.toSorted(), rows.toSorted());
    await sleep(200); // the other side starts on idle CPUs
    return took;
  };
  const figures = { "Aquifer, ms": [] as number[], "BullMQ, ms": [] as number[], Ratio: [] as number[] };
  for (let round = -2; round < rounds; round++) {
    const [ours, theirs] = [await time(node, `g${round}`), await time(bullmq, "")];
    if (round < 0) continue; // warms up connections and the JIT compiler
    figures["Aquifer, ms"].push(ours);
    figures["BullMQ, ms"].push(theirs);
    figures.Ratio.push(ours / theirs);
  }
  const median = (values: number[]) => values.toSorted((a, b) => a - b)[values.length >> 1] ?? Number.NaN;
  for (const [name, values] of Object.entries(figures)) {
    const [mid, min, max] = [median(values), Math.min(...values), Math.max(...values)].map((n) => +n.toPrecision(3));
    console.log(`${name}: ${mid} (${min} to ${max})`);
  }
  const met = median(figures.Ratio) <= 0.5;
  console.log(`- ${met ? "Met" : "MISSED"}: a group takes half of the time of BullMQ's flow`);
  return met;
}

const [first, second = "9"] = process.argv.slice(2);
assert(first && Number(second) >= 1, "usage: node group.ts AQUIFER [ROUNDS]");
if (first === "worker") await work(Number(second));
else process.exitCode = (await compare(resolve(first), Number(second))) ? 0 : 1;
