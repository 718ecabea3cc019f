import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, type Submission } from "aquifer-client";

/** Responds with a status and an owner after a delay in virtual time. Status 0 is a broken connection. */
class Balancer {
  status = 201;
  owner = "node-1";
  now = 0;
  delay = 0;
  last = new Headers();
  readonly client = new Client("http://balancer", {
    fetch: async (_, init) => {
      this.last = new Headers(init?.headers);
      this.now += this.delay;
      if (!this.status) throw new TypeError("connection reset");
      const headers = { "X-Aquifer-Cluster-Owner": this.owner };
      return new Response('{"job_id":"7"}', { status: this.status, headers });
    },
  });

  /** Submits a job, and returns the node that it asks for. */
  async hint(fields: Partial<Submission> = { user_id: "ada" }): Promise<string | null> {
    await this.client.submit({ idempotent_key: "k", method: "GET", url: "http://target", ...fields }).catch(() => {});
    assert.equal(this.last.get("Fly-Prefer-Instance-Id"), this.last.get("X-Aquifer-Prefer-Node"));
    return this.last.get("X-Aquifer-Prefer-Node");
  }
}

test("submit asks for each user's owner", async () => {
  const b = new Balancer();
  for (const returning of [false, true]) {
    for (const [i, fields] of [{ user_id: "ada" }, { user_id: 0 }, {}].entries()) {
      b.owner = `node-${i}`;
      assert.equal(await b.hint(fields), returning ? b.owner : null);
    }
  }
});

test("a hint expires a minute after it was learned", async (t) => {
  const b = new Balancer();
  t.mock.method(Date, "now", () => b.now);
  await b.hint();
  b.delay = 59_000;
  assert.equal(await b.hint(), "node-1");
  b.delay = 2000; // the response arrives after the expiry
  assert.deepEqual([await b.hint(), await b.hint(), await b.hint()], ["node-1", null, "node-1"]);
});

test("a hint is dropped after a failure or another owner", async () => {
  for (const change of [{ status: 0 }, { status: 503 }, { status: 400 }, { owner: "" }, { owner: "node-2" }]) {
    const b = new Balancer();
    await b.hint();
    Object.assign(b, change);
    assert.deepEqual([await b.hint(), await b.hint()], ["node-1", null]);
  }
});

test("an invalid owner is no hint", async () => {
  for (const owner of ["", "a, b", "nöde", "n".repeat(129)]) {
    const b = Object.assign(new Balancer(), { owner });
    assert.deepEqual([await b.hint(), await b.hint()], [null, null]);
  }
});

test("a shared key neither uses nor changes the hint", async () => {
  const b = new Balancer();
  const shared = { user_id: "ada", idempotency_scope: "shared" } as const;
  assert.deepEqual([await b.hint(shared), await b.hint()], [null, null]);
  b.owner = "node-2";
  assert.deepEqual([await b.hint(shared), await b.hint()], [null, "node-1"]);
});

test("the caller's own hint wins", async () => {
  const b = new Balancer();
  await b.hint();
  const job = { user_id: "ada", idempotent_key: "k", method: "GET", url: "http://target" };
  await b.client.submit(job, { headers: { "fly-prefer-instance-id": "mine" } });
  assert.deepEqual([b.last.get("Fly-Prefer-Instance-Id"), b.last.get("X-Aquifer-Prefer-Node")], ["mine", null]);
});

for (const name of ["document", "WorkerGlobalScope"]) {
  test(`a browser with ${name} sends no hint`, async (t) => {
    Reflect.set(globalThis, name, {});
    t.after(() => Reflect.deleteProperty(globalThis, name));
    const b = new Balancer();
    assert.deepEqual([await b.hint(), await b.hint()], [null, null]);
  });
}

test("the cache of owners is bounded", async () => {
  const b = new Balancer();
  await b.hint();
  for (let user = 0; user < 10_000; user++) await b.hint({ user_id: user });
  assert.equal(await b.hint(), null);
});
