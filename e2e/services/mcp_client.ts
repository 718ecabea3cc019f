// Clients on the official MCP SDK for TypeScript, as in mcp_client.py. Usage: mcp_client URL MODE CLIENTS

import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import {
  Client,
  ClientCredentialsProvider,
  SSEClientTransport,
  StreamableHTTPClientTransport,
  type Transport,
} from "@modelcontextprotocol/client";

const [url = "", mode, count] = process.argv.slice(2);

function transport(): Transport {
  if (mode === "sse") return new SSEClientTransport(new URL(`${url}/sse`));
  const credentials = { clientId: "agent", clientSecret: "secret", expectedIssuer: url };
  const authProvider = mode === "oauth" ? new ClientCredentialsProvider(credentials) : undefined;
  return new StreamableHTTPClientTransport(new URL(`${url}/mcp`), { authProvider });
}

async function echoes(client: Client, text: string): Promise<boolean> {
  const result = await client.callTool({ name: "echo", arguments: { text } });
  return isDeepStrictEqual(result.content, [{ type: "text", text }]);
}

/** Returns a client once its standing stream has delivered a notification. */
async function connect(): Promise<Client> {
  const client = new Client(
    { name: "agent", version: "1" },
    { capabilities: { elicitation: {} }, versionNegotiation: { mode: mode === "stateless" ? "auto" : "legacy" } },
  );
  let notified = false;
  client.setNotificationHandler("notifications/tools/list_changed", () => {
    notified = true;
  });
  client.setRequestHandler("elicitation/create", async (request) => {
    await sleep(100); // other calls take the remaining slots meanwhile
    return { action: "accept", content: { text: request.params.message } };
  });
  await client.connect(transport());
  if (mode === "stateless") await client.listen({ toolsListChanged: true });
  while (!notified) await echoes(client, "hello");
  return client;
}

try {
  const clients = await Promise.all(Array.from({ length: Number(count) }, connect));
  const results = await Promise.all(clients.map((client, i) => echoes(client, `client ${i}`)));
  await Promise.all(clients.map((client) => client.close()));
  console.log(results.filter(Boolean).length);
} catch (error) {
  console.error(String(error));
  process.exit(1);
}
