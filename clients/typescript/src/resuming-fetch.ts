import { randomUuid } from "../../../websocket/js/aquifer.mjs";
import { Backoff } from "./backoff.ts";
import { checkStatus } from "./error.ts";
import { persist, resumable } from "./resume.ts";
import { onAbort } from "./stream.ts";
import { Watchdog } from "./watchdog.ts";

// Marks a call that may have arrived before. The node rejects it, with the same header, if it could run twice.
const RESENT = "X-Aqueduct-Resent";
const CANCEL_TIMEOUT_MS = 5000;
const MAX_UNFINISHED = 1024;
// An SDK may wait for a draining node's Retry-After, up to 60 s.
const UNFINISHED_TTL_MS = 120_000;
const IDENTITY_HEADERS = [
  "Authorization",
  "X-Api-Key",
  "Api-Key",
  "X-Goog-Api-Key",
  "X-Aqueduct-User-ID",
  "X-Aqueduct-Order-Key",
];

export interface ResumingFetchOptions {
  /** Sends the requests. The default is the global `fetch`. */
  fetch?: typeof fetch | undefined;
  /** How long to reconnect without progress before giving up. The default is 30,000. */
  reconnectTimeoutMs?: number | undefined;
}

/**
 * Returns a `fetch` whose calls through a node's routes survive a lost connection, without a second call to the target.
 * Requests whose path lacks `/via/` pass through unchanged. A web request, as on a route with `api: http`, is not
 * resumed, and reaches its backend again only if its method is safe.
 *
 * @example new OpenAI({ baseURL: "http://localhost:8080/via/openai/v1", fetch: resumingFetch() })
 */
export function resumingFetch(options: ResumingFetchOptions = {}): typeof fetch {
  const { fetch: send = fetch, reconnectTimeoutMs } = options;
  const unfinished = new UnfinishedCalls();
  return async (input, init) => {
    const original = typeof input === "object" && "url" in input ? input : undefined;
    const base = nodeURL(original?.url ?? String(input));
    if (!base) return send(input, init);

    const signal = init?.signal ?? original?.signal;
    const request = new Request(input, init);
    // A stream can be read only once, and a form gets a new boundary each time that it is encoded.
    const content = await request.blob();
    const body = content.size > 0 ? content : null;
    const headers = new Headers(request.headers);
    headers.delete("Accept-Encoding"); // fetch then asks for the codings that it decodes
    const ownKey = headers.has("Idempotency-Key") ? undefined : await unfinished.keyFor(request, body);
    if (ownKey) headers.set("Idempotency-Key", ownKey);

    const connections = new Watchdog();
    const { method, redirect, credentials } = request;
    const shared = { ...init, redirect, credentials };
    const followUp = { ...shared, method: "GET", headers: followUpHeaders(headers), body: null };
    const call = (signal: AbortSignal) => send(request.url, { ...shared, method, headers, body, signal });
    const result = (signal: AbortSignal) =>
      send(`${base}/results/call`, { ...followUp, headers: lookupHeaders(headers), signal }).then(checkStatus);
    const unlisten = onAbort(signal, () => connections.abort(signal?.reason));
    let first: Response;
    try {
      const backoff = new Backoff(reconnectTimeoutMs, connections.signal);
      first = await sendCall(() => connections.send(call, result), headers, backoff);
    } catch (error) {
      if (ownKey) await unfinished.add(request, body, ownKey);
      throw error;
    } finally {
      unlisten();
    }

    const id = first.headers.get("X-Aqueduct-Job-Id");
    // After a rejection or a gateway's error, the call may still be running, from this request or an earlier one.
    if (ownKey && !id && (first.status === 429 || first.status >= 500)) await unfinished.add(request, body, ownKey);
    // The node's offsets count decoded bytes.
    const decoded = /^(gzip|deflate|br|zstd|identity)$/i.test(first.headers.get("Content-Encoding") ?? "identity");
    if (!id || !first.headers.has("X-Aqueduct-Attempt") || !first.body || !decoded) {
      onAbort(signal, () => connections.abort(signal?.reason));
      return first;
    }
    const job = `${base}/jobs/${encodeURIComponent(id)}`;
    const reopen = (query: string, signal: AbortSignal) =>
      send(`${job}/response${query}`, { ...followUp, signal }).then(checkStatus);
    const cancel = () =>
      send(`${job}/cancel`, { ...followUp, method: "POST", signal: AbortSignal.timeout(CANCEL_TIMEOUT_MS) })
        .then((response) => response.arrayBuffer())
        .catch(() => {}); // best effort
    const onAbandon = ownKey ? cancel : undefined;
    return resumable({ first, connections, reopen, signal, reconnectTimeoutMs, onAbandon }, first.status);
  };
}

/** Sends a call until its response begins, and marks the repeats in `headers`. */
async function sendCall(send: () => Promise<Response>, headers: Headers, backoff: Backoff): Promise<Response> {
  let lost: unknown;
  const mark = (error: unknown) => {
    if (isDialError(error)) throw error;
    lost ??= error;
    headers.set(RESENT, "true");
    throw error;
  };
  const response = await persist(() => send().catch(mark), backoff);
  if (!lost || !response.headers.has(RESENT)) return response;
  await response.body?.cancel();
  throw lost;
}

/** Reports whether a request has certainly not been sent. Only a server's runtime has such codes. */
function isDialError(error: unknown): boolean {
  const code: unknown = Object(Object(error).cause ?? error).code;
  return ["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "UND_ERR_CONNECT_TIMEOUT"].includes(String(code));
}

/** Returns what precedes /via/ in a URL's path, or undefined if the URL is not a route's. */
function nodeURL(address: string): string | undefined {
  const { origin, pathname } = new URL(address, globalThis.location?.href);
  const index = pathname.indexOf("/via/");
  return index < 0 ? undefined : origin + pathname.slice(0, index);
}

/** Keeps the credentials for the node and for any gateway, and drops what describes the call. */
function followUpHeaders(call: Headers): Headers {
  const headers = new Headers();
  call.forEach((value, name) => {
    if (!/^(content-|if-|accept|range$|idempotency-key$)/.test(name)) headers.set(name, value);
  });
  return headers;
}

/** Returns the headers by which the node finds a call's result. */
function lookupHeaders(call: Headers): Headers {
  const headers = followUpHeaders(call);
  headers.set("Idempotency-Key", call.get("Idempotency-Key") ?? "");
  return headers;
}

/** The keys of calls that got no response from their job. An SDK's retry takes its call's key, and so joins it. */
class UnfinishedCalls {
  // A list, because identical calls may run at once.
  readonly #calls: { retry: string; key: string; expires: number }[] = [];

  async add(request: Request, body: Blob | null, key: string): Promise<void> {
    const count = request.headers.get("X-Stainless-Retry-Count");
    if (count === null || !crypto.subtle) return; // React Native lacks it
    const retry = await fingerprint(request, body, Number(count) + 1);
    this.#calls.push({ retry, key, expires: performance.now() + UNFINISHED_TTL_MS });
    if (this.#calls.length > MAX_UNFINISHED) this.#calls.shift();
  }

  /** Returns the key of the call that `request` retries, or a new key. */
  async keyFor(request: Request, body: Blob | null): Promise<string> {
    const count = Number(request.headers.get("X-Stainless-Retry-Count"));
    const retry = count > 0 && this.#calls.length > 0 ? await fingerprint(request, body, count) : undefined;
    const index = this.#calls.findIndex((call) => call.retry === retry && call.expires > performance.now());
    return (index >= 0 && this.#calls.splice(index, 1)[0]?.key) || randomUuid();
  }
}

async function fingerprint({ method, url, headers }: Request, body: Blob | null, retryCount: number): Promise<string> {
  const head = JSON.stringify([retryCount, method, url, IDENTITY_HEADERS.map((name) => headers.get(name))]);
  const digest = await crypto.subtle.digest("SHA-256", await new Blob([head, body ?? ""]).arrayBuffer());
  return String.fromCharCode(...new Uint8Array(digest));
}
