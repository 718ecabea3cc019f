import { sleep } from "./backoff.ts";
import { AquiferError, isTransient } from "./error.ts";
import { onAbort } from "./stream.ts";

const MIN_PROBE_DELAY_MS = 10_000;
const MAX_PROBE_DELAY_MS = 60_000;
const PROBE_TIMEOUT_MS = 5000;

/** Asks the node for what a connection is waiting for. It throws an AquiferError for an error status. */
type Probe = (signal: AbortSignal) => Promise<Response>;

/**
 * Drops a connection that has died silently. Silence proves nothing, because a model may be quiet for minutes. The watchdog
 * therefore probes the node over a second connection, and drops the first only if the node has something that has not arrived.
 *
 * `abort` ends the current connection and the later ones.
 */
export class Watchdog extends AbortController {
  #connection = new AbortController();
  // It grows, so that a connection that is only slow gets through.
  #graceMs = 1000;

  constructor() {
    super();
    onAbort(this.signal, () => this.#connection.abort(this.signal.reason));
  }

  /** Sends a request, and watches it until its response begins. */
  send(request: (signal: AbortSignal) => Promise<Response>, probe: Probe = request): Promise<Response> {
    return this.watch(request(this.#connection.signal), probe);
  }

  /** Waits for a request or a read of the current connection. */
  async watch<T>(pending: Promise<T>, probe: Probe): Promise<T> {
    let probing: AbortController | undefined;
    const timer = setTimeout(() => {
      probing = new AbortController();
      this.#dropIfDead(probe, probing.signal).catch(() => {}); // the wait has ended
    }, MIN_PROBE_DELAY_MS);
    try {
      return await pending;
    } finally {
      clearTimeout(timer);
      probing?.abort();
    }
  }

  async #dropIfDead(probe: Probe, signal: AbortSignal): Promise<void> {
    for (let delay = MIN_PROBE_DELAY_MS; !(await hasProgress(probe, signal)); delay *= 1.5) {
      await sleep(Math.min(delay, MAX_PROBE_DELAY_MS), signal);
    }
    await sleep(this.#graceMs, signal);
    this.#graceMs *= 2;
    this.#connection.abort(new TypeError("the connection has stopped delivering the response"));
    this.#connection = new AbortController();
  }
}

/** Reports whether the node has a result, more bytes or the end of the body. */
async function hasProgress(probe: Probe, signal: AbortSignal): Promise<boolean> {
  const request = new AbortController();
  const timer = setTimeout(() => request.abort(), PROBE_TIMEOUT_MS);
  const unlisten = onAbort(signal, () => request.abort());
  try {
    const { headers, body } = await probe(request.signal);
    await body?.getReader().read();
    return headers.has("X-Aqueduct-Attempt") || headers.has("X-Aqueduct-Lookup");
  } catch (error) {
    return error instanceof AquiferError && [409, 502].includes(error.status) && !isTransient(error);
  } finally {
    clearTimeout(timer);
    unlisten();
    request.abort();
  }
}
