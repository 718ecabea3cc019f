// Runs batches of calls with the Node.js SDKs. drivers.go defines the protocol.

import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import Anthropic from "@anthropic-ai/sdk";
import { Octokit } from "@octokit/rest";
import OpenAI from "openai";
import { resumingFetch } from "../../../clients/typescript/src/resuming-fetch.ts";

interface Call {
  model: string;
  max_tokens: number;
  delay: number;
  prompt: string;
}

interface Batch {
  id: number;
  client: keyof typeof clients;
  url: string;
  key: string;
  stream: boolean;
  resume: boolean;
  timeout: number;
  calls: Call[];
}

type Caller = (call: Call) => Promise<string>;

function options(batch: Batch) {
  const fetch = batch.resume ? resumingFetch() : undefined;
  return { baseURL: batch.url, apiKey: batch.key, timeout: batch.timeout * 1000 || undefined, fetch };
}

function params({ model, max_tokens, prompt }: Call) {
  return { model, max_tokens, messages: [{ role: "user" as const, content: prompt }] };
}

function openai(batch: Batch): Caller {
  const chat = new OpenAI(options(batch)).chat.completions;
  return async (call) => {
    const completion = await (batch.stream
      ? chat.stream(params(call)).finalChatCompletion()
      : chat.create(params(call)));
    return completion.choices[0]?.message.content ?? "";
  };
}

function anthropic(batch: Batch): Caller {
  const { messages } = new Anthropic(options(batch));
  return async (call) => {
    const message = await (batch.stream ? messages.stream(params(call)).finalMessage() : messages.create(params(call)));
    return message.content.map((block) => (block.type === "text" ? block.text : "")).join("");
  };
}

function octokit(batch: Batch): Caller {
  const quiet = () => {};
  const log = { debug: quiet, info: quiet, warn: quiet, error: quiet };
  const client = new Octokit({ baseUrl: batch.url, auth: batch.key, log });
  return async (call) => {
    const titles = await client.paginate(client.issues.listForRepo, { owner: "example", repo: call.model }, (page) => {
      if (!page.url.startsWith(batch.url)) {
        throw new Error(`a Link header led away from the base URL, to ${page.url}`);
      }
      return page.data.map((issue) => issue.title);
    });
    return titles.join("");
  };
}

const clients = { "openai-node": openai, "anthropic-node": anthropic, octokit };

async function runBatch(batch: Batch): Promise<void> {
  const caller = clients[batch.client](batch);
  const start = performance.now();
  const results = await Promise.all(
    batch.calls.map(async (call) => {
      await sleep(call.delay * 1000);
      const text = await caller(call).catch(String);
      return { text, seconds: (performance.now() - start) / 1000 - call.delay };
    }),
  );
  console.log(JSON.stringify({ id: batch.id, results }));
}

for await (const line of createInterface({ input: process.stdin })) {
  void runBatch(JSON.parse(line) as Batch);
}
process.exit();
