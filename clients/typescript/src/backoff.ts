import { abortReason, throwIfAborted } from "../../../websocket/js/react-native.mjs";
import { AquiferError } from "./error.ts";
import { onAbort } from "./stream.ts";

export const DEFAULT_TIMEOUT_MS = 30_000;
const MIN_DELAY_MS = 50;
const MAX_DELAY_MS = 2000;
// A request that lasted this long was waiting for the target, because Node.js stops connecting after 10 s.
const HEALTHY_AFTER_MS = 15_000;

/** Paces the reconnects of one operation, and ends them after a time without progress. */
export class Backoff {
  readonly #timeoutMs: number;
  readonly #signal: AbortSignal | undefined;
  readonly #healthyAfterMs: number;
  #failures = 0;
  #deadline = 0;
  #lastStart = 0;

  constructor(timeoutMs: number | undefined, signal: AbortSignal | undefined, healthyAfterMs = HEALTHY_AFTER_MS) {
    this.#healthyAfterMs = healthyAfterMs;
    this.#timeoutMs = timeoutMs ?? DEFAULT_TIMEOUT_MS;
    this.#signal = signal;
    if (!(this.#timeoutMs >= 0)) throw new RangeError(`reconnectTimeoutMs must be 0 or more, got ${timeoutMs}`);
  }

  /** Records progress. */
  reset(): void {
    this.#failures = 0;
  }

  /** Waits before the next request, or throws `error` if the time is up. */
  async wait(error: unknown): Promise<void> {
    throwIfAborted(this.#signal);
    await sleep(this.delay(error), this.#signal);
  }

  /** Returns the time until the next request, or throws `error` if the time is up. */
  delay(error: unknown): number {
    const now = performance.now();
    if (now - this.#lastStart >= this.#healthyAfterMs) this.reset();
    if (this.#failures === 0) this.#deadline = now + this.#timeoutMs;
    if (now >= this.#deadline) throw error;
    const limit = Math.min(MIN_DELAY_MS * 2 ** this.#failures++, MAX_DELAY_MS);
    const retryAfter = error instanceof AquiferError ? (error.retryAfterSeconds ?? 0) * 1000 : 0;
    const delay = Math.min(retryAfter + limit * (1 - Math.random() / 2), this.#deadline - now);
    this.#lastStart = now + delay;
    return delay;
  }
}

/** Returns a Backoff for requests to which the node responds in time. A try that hangs is no progress. */
export function outage(timeoutMs: number | undefined): Backoff {
  return new Backoff(timeoutMs, undefined, Number.POSITIVE_INFINITY);
}

/** Waits for `ms`, or rejects when `signal` aborts. */
export function sleep(ms: number, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => {
      unlisten();
      resolve();
    }, ms);
    const unlisten = onAbort(signal, () => {
      clearTimeout(timer);
      reject(abortReason(signal));
    });
  });
}
