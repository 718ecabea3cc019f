import assert from "node:assert/strict";
import { test } from "node:test";
import { AquiferError, Client } from "aquifer-client";
import { start, TOKEN } from "./harness.ts";

const { node } = await start();
const client = new Client(node, { token: TOKEN });

test("a batch of appends has a result for each message", async () => {
  const [ofUser, invalid, plain] = await client.appendBatch([
    { session_id: "s", user_id: 7, message_id: "1", payload: { n: 1 } },
    { session_id: "s", message_id: "", payload: 2 },
    { session_id: "s", message_id: "1", payload: 3 },
  ]);
  assert.ok(invalid instanceof AquiferError);
  assert.match(invalid.message, /message_id is required/);
  assert.ok(plain && "stream_id" in plain && !plain.duplicate);
  assert.deepEqual(await client.append({ session_id: "s", user_id: "7" }, "1", 0), { ...ofUser, duplicate: true });
});
