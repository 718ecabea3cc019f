import { abortReason, streamedResponse } from "../../../websocket/js/react-native.mjs";
import { Backoff } from "./backoff.ts";
import { AquiferError, isTransient } from "./error.ts";
import { chunks, endsWithin, onAbort } from "./stream.ts";
import type { Watchdog } from "./watchdog.ts";

// SDKs close a stream right after its last event. A body that ends this soon afterwards is not abandoned.
const GRACE_MS = 250;

/** One response of a job, which may take several connections to read. */
export interface Source {
  /** The first connection's response. */
  first: Response;
  /** Aborts the first connection and the later ones. */
  connections: Watchdog;
  /** Requests /jobs/{id}/response with a query. It throws an AquiferError for an error status. */
  reopen(query: string, signal: AbortSignal): Promise<Response>;
  /** The caller's signal. */
  signal: AbortSignal | null | undefined;
  reconnectTimeoutMs: number | undefined;
  /** Called if the caller stops reading a body that goes on, or if the job runs again without a reader. */
  onAbandon?: (() => void) | undefined;
}

/** Calls `send` until it returns, fails for good or runs out of time. */
export async function persist(send: () => Promise<Response>, backoff: Backoff): Promise<Response> {
  for (;;) {
    try {
      return await send();
    } catch (error) {
      if (error instanceof AquiferError && !isTransient(error)) throw error;
      await backoff.wait(error);
    }
  }
}

/** Returns a response with the first connection's headers, whose decoded body continues over new connections. */
export function resumable(source: Source, status: number): Response {
  const { first } = source;
  const headers = new Headers(first.headers);
  if (headers.has("Content-Encoding")) headers.delete("Content-Length");
  headers.delete("Content-Encoding");
  const statusText = status === first.status ? first.statusText : "";
  const body = [204, 205, 304].includes(status) ? null : readable(source);
  return Object.defineProperty(streamedResponse(body, { status, statusText, headers }), "url", { value: first.url });
}

function readable(source: Source): ReadableStream<Uint8Array> {
  const body = follow(source);
  let closed = false;
  let unlisten = () => {};
  const close = () => {
    closed = true;
    unlisten();
  };
  const abandon = async () => {
    close();
    if (source.onAbandon && !(await endsWithin(body, GRACE_MS))) source.onAbandon();
    source.connections.abort();
  };
  return new ReadableStream<Uint8Array>(
    {
      start(controller) {
        unlisten = onAbort(source.signal, () => {
          controller.error(abortReason(source.signal));
          void abandon();
        });
      },
      async pull(controller) {
        const next = await body.next().catch((error: unknown) => {
          close();
          throw error;
        });
        if (closed) return;
        if (!next.done) return controller.enqueue(next.value);
        close();
        controller.close();
      },
      cancel: () => void abandon(),
    },
    // A stream drops its queue when it fails. Without one, the caller gets every byte before the error.
    { highWaterMark: 0 },
  );
}

/** Yields the body. The offset counts only what was read, so chunks that a failed connection dropped are requested again. */
async function* follow(source: Source): AsyncGenerator<Uint8Array, void> {
  const { connections } = source;
  const backoff = new Backoff(source.reconnectTimeoutMs, connections.signal);
  const attempt = source.first.headers.get("X-Aqueduct-Attempt");
  let offset = 0;
  const rest = (signal: AbortSignal) => source.reopen(`?offset=${offset}&attempt=${attempt}`, signal);
  for (let response = source.first; ;) {
    const start = offset;
    let ended = false;
    try {
      for await (const chunk of chunks(response, (read) => connections.watch(read, rest))) {
        offset += chunk.byteLength;
        backoff.reset();
        yield chunk;
      }
      if (!mayBeTruncated(response) || (response !== source.first && offset === start)) return;
      ended = true;
    } catch (error) {
      await backoff.wait(error).catch((cause: unknown) => Promise.reject(readError(offset, cause)));
    }
    try {
      response = await persist(() => connections.send(rest), backoff);
    } catch (error) {
      // An apparent end stands unless the node contradicts it.
      if (ended && !(error instanceof AquiferError && error.body && [409, 502].includes(error.status))) return;
      if (error instanceof AquiferError && error.status === 409) source.onAbandon?.();
      throw readError(offset, error);
    }
  }
}

// Node.js's fetch reports no error if a compressed body is incomplete, or if a chunked body with "Connection: close" is cut.
function mayBeTruncated({ headers }: Response): boolean {
  return (
    headers.has("Content-Encoding") ||
    (/close/i.test(headers.get("Connection") ?? "") && !headers.has("Content-Length"))
  );
}

// fetch reports a broken body as a TypeError.
function readError(offset: number, cause: unknown): TypeError {
  const reason = cause instanceof Error ? cause.message : String(cause);
  return new TypeError(`the response cannot be resumed at byte ${offset}: ${reason}`, { cause });
}
