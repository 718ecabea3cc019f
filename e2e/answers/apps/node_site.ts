// A chat on Vercel's AI SDK, and an MCP server. The model is the same as in mock_model.py.
import { appendFileSync, readFileSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { toNodeHandler } from "@modelcontextprotocol/node";
import { createMcpHandler, fromJsonSchema, McpServer } from "@modelcontextprotocol/server";
import { isTextUIPart, streamText, type UIMessage } from "ai";
import { MockLanguageModelV4 } from "ai/test";

const WORDS = 60;

async function* generate(prompt: string, signal: AbortSignal): AsyncGenerator<string> {
  const record = (event: string) => appendFileSync("events", `${prompt} ${Date.now() / 1000} ${event}\n`);
  record("started");
  try {
    for (let i = 0; i < WORDS; i++) {
      yield `wörd${i} `;
      await sleep(500, undefined, { signal });
    }
  } finally {
    record(signal.aborted ? "stopped" : "finished");
  }
  yield "END";
}

async function chat(request: IncomingMessage, response: ServerResponse): Promise<void> {
  const { messages } = (await json(request)) as { messages: UIMessage[] };
  const prompt = messages.at(-1)?.parts.find(isTextUIPart)?.text ?? "";
  const hangUp = new AbortController();
  response.on("close", () => hangUp.abort());
  const stream = new ReadableStream({
    async start(parts) {
      parts.enqueue({ type: "text-start", id: "text" });
      for await (const delta of generate(prompt, hangUp.signal))
        parts.enqueue({ type: "text-delta", id: "text", delta });
      parts.enqueue({ type: "text-end", id: "text" });
      parts.enqueue({
        type: "finish",
        finishReason: { unified: "stop" },
        usage: { inputTokens: {}, outputTokens: {} },
      });
      parts.close();
    },
  });
  const model = new MockLanguageModelV4({ doStream: { stream } });
  await streamText({ model, prompt, abortSignal: hangUp.signal }).pipeUIMessageStreamToResponse(response);
}

function tools(): McpServer {
  const server = new McpServer({ name: "tools", version: "1" });
  const inputSchema = fromJsonSchema<{ prompt: string }>({ type: "object" });
  server.registerTool("research", { inputSchema }, async ({ prompt }, { mcpReq }) => {
    let text = "";
    for await (const message of generate(prompt, mcpReq.signal)) {
      text += message;
      const params = { progressToken: mcpReq._meta?.progressToken ?? 0, progress: text.length, message };
      await mcpReq.notify({ method: "notifications/progress", params });
    }
    return { content: [{ type: "text", text }] };
  });
  return server;
}

const mcp = toNodeHandler(createMcpHandler(tools));

createServer((request, response) => {
  const { pathname, searchParams } = new URL(request.url ?? "", "http://site.test");
  if (pathname === "/api/chat") {
    chat(request, response).catch(() => response.destroy());
  } else if (pathname === "/mcp") {
    void mcp(request, response);
  } else if (pathname === "/") {
    response.setHeader("Content-Type", "text/html; charset=utf-8");
    response.end(`<!doctype html><script src="/.aquifer/replay.js"></script>
      <body><script src="/pages/${searchParams.get("page")}.js"></script>`);
  } else if (pathname.startsWith("/pages/")) {
    response.setHeader("Content-Type", "text/javascript").end(readFileSync(`.${pathname}`));
  } else {
    response.writeHead(404).end();
  }
}).listen(Number(process.argv[2]), "127.0.0.1");
