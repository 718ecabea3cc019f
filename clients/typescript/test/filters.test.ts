import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { Client, type JobFilter, SkippedNodesError } from "aquifer-client";
import { start, TOKEN } from "./harness.ts";

const { node, endpoint } = await start();
const client = new Client(node, { token: TOKEN });

async function keys(filter: JobFilter): Promise<(string | undefined)[]> {
  const found = [];
  for await (const job of client.listJobs(filter)) found.push(job.idempotent_key);
  return found;
}

test("jobs are listed and cancelled across pages", async () => {
  const user_id = randomUUID();
  for (const idempotent_key of ["a-1", "a-2", "a-3", "b-1"]) {
    await client.submit(endpoint().job({ user_id, idempotent_key, delay_ms: 3_600_000 }));
  }
  assert.deepEqual(await keys({ user_id, limit: 3 }), ["b-1", "a-3", "a-2", "a-1"]);
  const unset = undefined as unknown as string;
  await assert.rejects(client.cancelJobs({ user_id, key_prefix: unset }), { message: /key_prefix must not be empty/ });
  assert.equal((await client.cancelJobs({ user_id, key_prefix: "a-", limit: 2 })).length, 3);
  assert.deepEqual(await keys({ user_id, status: "queued" }), ["b-1"]);
});

test("finished jobs are deleted", async () => {
  const user_id = randomUUID();
  for (const idempotent_key of ["a", "b", "c"]) {
    await client.submit({ user_id, idempotent_key, url: "http://127.0.0.1:1/", method: "GET", delay_ms: 3_600_000 });
  }
  const [first = "", ...others] = await client.cancelJobs({ user_id });
  await client.delete(first);
  await assert.rejects(client.delete(first), { message: /job not found/ });
  assert.deepEqual(await client.deleteJobs({ user_id, limit: 1 }), others);
});

test("a user is deleted", async () => {
  const user_id = `${randomUUID()}/a`;
  await client.submit(endpoint().job({ user_id, delay_ms: 60_000 }));
  assert.equal((await client.deleteUser(user_id)).removed.jobs, 1);
  await assert.rejects(client.deleteUser(".."), TypeError);
});

test("a redrive replaces a header", async () => {
  const target = endpoint();
  const user_id = randomUUID();
  const { job_id } = await client.submit(target.job({ user_id, headers: { Authorization: "old" } }));
  (await target.next()).response.writeHead(401).end();
  await client.wait(job_id);

  const filter = { user_id, target: new URL(target.job().url ?? "").host, response_status: 401 };
  const [receipt] = await client.redriveJobs(filter, { headers: { Authorization: "new" } });
  assert.equal(receipt?.redrive_of, job_id);
  const { request, response } = await target.next();
  response.end();
  assert.equal(request.headers.authorization, "new");

  assert.equal((await client.redrive(job_id)).job_id, receipt?.job_id);
  await client.redrive(job_id, { headers: { Authorization: "newer" } }, { again: true });
  assert.equal((await target.next()).request.headers.authorization, "newer");
});

test("a skipped node is an error", async () => {
  const page = { cancelled: [], skipped_nodes: [{ node_id: "n2", error: "unreachable" }] };
  const partial = new Client(node, { fetch: async () => Response.json(page) });
  await assert.rejects(partial.cancelJobs({ all: true }), SkippedNodesError);
});

test("a stored cancellation is an error only if its jobs may still run", async () => {
  const page = { cancelled: [], operation_id: "op1", skipped_nodes: [{ node_id: "n2", error: "unreachable" }] };
  const stopped = new Client(node, { fetch: async () => Response.json(page) });
  assert.deepEqual(await stopped.cancelJobs({ all: true }), []);
  const cutOff = new Client(node, { fetch: async () => Response.json({ ...page, may_still_run: true }) });
  await assert.rejects(cutOff.cancelJobs({ all: true }), { name: "SkippedNodesError", operationId: "op1" });
});

test("a job waits for its order key", async () => {
  const user_id = randomUUID();
  const first = await client.submit(endpoint().job({ user_id, order_key: 7, delay_ms: 3_600_000 }));
  const { job_id } = await client.submit(endpoint().job({ user_id, order_key: 7 }));
  const second = await client.get(job_id);
  assert.deepEqual([second.order_key, second.waiting?.waits_for], ["7", first.job_id]);
  await client.submit(endpoint().job({ user_id, order_key: 8, delay_ms: 3_600_000 }));
  assert.deepEqual(await client.cancelJobs({ user_id, order_key: 7 }), [job_id, first.job_id]);
});

test("a group is counted and cancelled", async () => {
  const [user_id, group] = [randomUUID(), "a/b"];
  await client.batch([
    endpoint().job({ user_id, idempotent_key: "member", group, delay_ms: 3_600_000 }),
    endpoint().job({ user_id, idempotent_key: "answer", after: group }),
  ]);
  assert.deepEqual(await keys({ user_id, group }), ["answer", "member"]);
  assert.deepEqual(await client.group(group, { user_id }), { group, total: 1, queued: 1, completed: 0, failed: 0 });
  assert.equal((await client.cancelGroup(group, { user_id })).cancelled, 2);
  await assert.rejects(client.cancelGroup("..", { user_id }), TypeError);
});
