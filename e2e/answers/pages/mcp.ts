import { Client, StreamableHTTPClientTransport } from "@modelcontextprotocol/client";
import { answer, endWith, expose, observeNextResponse, prompt } from "./harness.ts";

const client = new Client({ name: "page", version: "1" }, { versionNegotiation: { mode: "auto" } });

async function research(): Promise<void> {
  const onprogress = ({ message }: { message?: string }) => {
    answer.text += message;
  };
  // The default timeout of 60 s is too short for the longest cut.
  const call = () => client.callTool({ name: "research", arguments: { prompt } }, { onprogress, timeout: 300_000 });
  const [, result] = await Promise.all([observeNextResponse(), call()]);
  answer.details.push(result);
}

void client
  .connect(new StreamableHTTPClientTransport(new URL("/mcp", location.href)))
  .then(() => expose({ ask: () => endWith(research()) }));
