// The official SDKs, through a route and a link that is cut.

import assert from "node:assert/strict";
import type { ServerResponse } from "node:http";
import type { Writable } from "node:stream";
import { type TestContext, test } from "node:test";
import { constants, createGzip } from "node:zlib";
import Anthropic from "@anthropic-ai/sdk";
import { resumingFetch } from "aquifer-client";
import OpenAI from "openai";
import { start, startLink, TOKEN } from "./harness.ts";

const { node, endpoint } = await start();
const prompt = { model: "m", max_tokens: 10, messages: [{ role: "user" as const, content: "Hello" }] };

interface Options {
  baseURL: string;
  apiKey: string;
  fetch: typeof fetch;
  defaultHeaders: Record<string, string>;
}

interface Provider {
  complete(options: Options, timeout?: number): Promise<unknown>;
  stream(options: Options): AsyncGenerator<unknown, void>;
  /** The body of a response with `text`. */
  message(text: string): string;
  /** The event that carries `text`. */
  delta(text: string): string;
  lastEvent: string;
}

const providers: Record<string, Provider> = {
  openai: {
    async complete(options, timeout = 60_000) {
      return (await new OpenAI(options).chat.completions.create(prompt, { timeout })).choices[0]?.message.content;
    },
    async *stream(options) {
      for await (const chunk of await new OpenAI(options).chat.completions.create({ ...prompt, stream: true })) {
        yield chunk.choices[0]?.delta.content;
      }
    },
    message: (content) => JSON.stringify({ choices: [{ message: { content } }] }),
    delta: (content) => `data: ${JSON.stringify({ choices: [{ delta: { content } }] })}\n\n`,
    lastEvent: "data: [DONE]\n\n",
  },
  anthropic: {
    async complete(options, timeout = 60_000) {
      const [block] = (await new Anthropic(options).messages.create(prompt, { timeout })).content;
      return block?.type === "text" && block.text;
    },
    async *stream(options) {
      for await (const event of await new Anthropic(options).messages.create({ ...prompt, stream: true })) {
        if (event.type === "content_block_delta" && event.delta.type === "text_delta") yield event.delta.text;
      }
    },
    message: (text) => JSON.stringify({ content: [{ type: "text", text }] }),
    delta: (text) =>
      `event: content_block_delta\ndata: ${JSON.stringify({ type: "content_block_delta", delta: { type: "text_delta", text } })}\n\n`,
    lastEvent: 'event: message_stop\ndata: {"type":"message_stop"}\n\n',
  },
};

async function setUp(t: TestContext, inner: typeof fetch = fetch) {
  const [target, link] = [endpoint(), await startLink(t, node)];
  const options: Options = {
    baseURL: `${link.url}/via/mock${target.path}`,
    apiKey: "sk-test",
    fetch: resumingFetch({ fetch: inner }),
    defaultHeaders: { "X-Aqueduct-Token": TOKEN },
  };
  return { target, link, options };
}

/** Starts a 200, and returns a writer whose writes are sent at once. */
function respond(response: ServerResponse, type: string, gzip = false): Writable {
  response.writeHead(200, { "Content-Type": type, ...(gzip && { "Content-Encoding": "gzip" }) });
  if (!gzip) return response;
  const writer = createGzip({ flush: constants.Z_SYNC_FLUSH });
  writer.pipe(response);
  return writer;
}

for (const [name, provider] of Object.entries(providers)) {
  for (const gzip of [false, true]) {
    test(`${name}: a stream survives cuts${gzip ? ", with gzip" : ""}`, async (t) => {
      const { target, link, options } = await setUp(t);
      const stream = provider.stream(options);
      let next = stream.next();
      const writer = respond((await target.next()).response, "text/event-stream", gzip);
      for (const word of ["één", "twee", "drie"]) {
        writer.write(provider.delta(word));
        assert.equal((await next).value, word);
        link.cut();
        next = stream.next();
      }
      writer.end(provider.lastEvent);
      assert.equal((await next).done, true);
      assert.equal(target.count, 1);
    });

    test(`${name}: a response survives cuts before and after its headers${gzip ? ", with gzip" : ""}`, async (t) => {
      let cuts = 0;
      const { target, link, options } = await setUp(t, async (...args) => {
        const response = await fetch(...args);
        if (cuts++ === 0) {
          link.cut();
          writer.end(message.slice(20));
        }
        return response;
      });
      const pending = provider.complete(options);
      const { response } = await target.next();
      link.cut();
      const [writer, message] = [respond(response, "application/json", gzip), provider.message("één")];
      writer.write(message.slice(0, 20));
      assert.equal(await pending, "één");
      assert.equal(target.count, 1);
    });
  }

  test(`${name}: the retry of a timeout joins the running call`, async (t) => {
    const { target, options } = await setUp(t, async (url, init) => {
      if (new Headers(init?.headers).get("X-Stainless-Retry-Count") === "1") {
        respond((await served).response, "application/json").end(provider.message("late"));
      }
      return fetch(url, init);
    });
    const served = target.next();
    assert.equal(await provider.complete(options, 2000), "late");
    assert.equal(target.count, 1);
  });

  test(`${name}: the retry of a 500 is a new call`, async (t) => {
    const { target, options } = await setUp(t);
    const pending = provider.complete(options);
    (await target.next()).response.writeHead(500, { "Retry-After-Ms": "1" }).end("{}");
    respond((await target.next()).response, "application/json").end(provider.message("second"));
    assert.equal(await pending, "second");
  });

  test(`${name}: leaving a stream stops the call`, async (t) => {
    const { target, link, options } = await setUp(t);
    const stream = provider.stream(options);
    const first = stream.next();
    const { response, closed } = await target.next();
    respond(response, "text/event-stream").write(provider.delta("one"));
    await first;
    await stream.return();
    await closed;
    assert.match(link.requests.at(-1) ?? "", /^POST \/jobs\/\w+\/cancel$/);
  });
}
