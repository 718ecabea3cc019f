import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, verifyWebhook, WebhookVerificationError } from "aquifer-client";
import { SECRET, start, TOKEN } from "./harness.ts";

const secret = (fill: number) => `whsec_${Buffer.alloc(32, fill).toString("base64")}`;
const { node, endpoint } = await start({ AQUIFER_WEBHOOK_SECRET: `${secret(1)},${SECRET}` });
const [target, receiver] = [endpoint(), endpoint()];
const { job_id } = await new Client(node, { token: TOKEN }).submit(target.job({ webhook_url: receiver.url }));
(await target.next()).response.end("créé");
const { request, body } = await receiver.next();
const headers = request.headers;

test("a delivery verifies with each of the node's secrets, in each form", async () => {
  const bytes = new TextEncoder().encode(body);
  for (const outcome of [
    await verifyWebhook(SECRET, headers, body),
    await verifyWebhook(secret(1), request.headersDistinct, Buffer.from(body)),
    await verifyWebhook(SECRET, new Headers(headers as Record<string, string>), bytes.buffer),
  ]) {
    assert.deepEqual([outcome.job_id, outcome.status, outcome.body], [job_id, "completed", "créé"]);
  }
});

test("a changed or unsigned delivery is rejected", async () => {
  await assert.rejects(verifyWebhook(secret(2), headers, body), WebhookVerificationError);
  await assert.rejects(verifyWebhook(SECRET, headers, `${body} `), WebhookVerificationError);
  for (const change of [
    { "webhook-id": "another" },
    { "webhook-timestamp": String(Number(headers["webhook-timestamp"]) + 1) },
    { "webhook-timestamp": "now" },
    { "webhook-signature": "v1,!!! v1, v2,AAAA" },
    { "webhook-signature": undefined },
  ]) {
    await assert.rejects(verifyWebhook(SECRET, { ...headers, ...change }, body), WebhookVerificationError);
  }
});

test("the timestamp may be 5 minutes off", async (t) => {
  let skew = 300;
  t.mock.method(Date, "now", () => (Number(headers["webhook-timestamp"]) + skew) * 1000);
  await verifyWebhook(SECRET, headers, body);
  for (skew of [301, -301]) await assert.rejects(verifyWebhook(SECRET, headers, body), /webhook-timestamp must be/);
});

test("a malformed secret is the caller's error", async () => {
  for (const bad of ["", "whsec_", "whsec_!", "AAAA"])
    await assert.rejects(verifyWebhook(bad, headers, body), TypeError);
});
