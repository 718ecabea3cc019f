import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "aquifer-client";
import { start, TOKEN } from "./harness.ts";

const { node, endpoint } = await start();
const client = new Client(node, { token: TOKEN });

test("an observer leaves the webhook alone", async () => {
  const [target, receiver] = [endpoint(), endpoint()];
  const { job_id } = await client.submit(target.job({ webhook_url: receiver.url }));
  for await (const { event } of client.events(job_id, { observe: true })) {
    if (event === "queued") (await target.next()).response.end("done");
  }
  const { body, response } = await receiver.next();
  response.end();
  assert.equal(JSON.parse(body).job_id, job_id);
});

for (const options of [{}, { headers: { "X-Any": "1" } }]) {
  test(`wait leaves the webhook alone, with the options ${JSON.stringify(options)}`, async () => {
    const [target, receiver] = [endpoint(), endpoint()];
    const { job_id } = await client.submit(target.job({ webhook_url: receiver.url, delay_ms: 300 }));
    const outcome = client.wait(job_id, options);
    (await target.next()).response.end("done");
    assert.equal((await outcome).body, "done");
    assert.notEqual((await client.get(job_id)).webhook?.state, "skipped");
    (await receiver.next()).response.end();
  });
}
