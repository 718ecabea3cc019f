import { abortReason } from "../../../websocket/js/react-native.mjs";
import { type Backoff, outage, sleep } from "./backoff.ts";
import type { Job } from "./job.ts";
import { onAbort } from "./stream.ts";
import {
  isTemporary,
  LONG_WAIT_MS,
  MAX_IDS,
  notFound,
  readPage,
  SHORT_WAIT_MS,
  type WaitApi,
  type WaitPage,
} from "./wait-page.ts";

// How many open requests may have fewer than MAX_IDS jobs. The last of them is short, so that a new job soon joins one.
const MAX_PARTIAL = 4;

interface Call {
  id: string;
  backoff: Backoff;
  resolve(job: Job): void;
  reject(error: unknown): void;
  /** Takes the call out of its request, or out of the idle calls. */
  leave(): void;
}

/** The concurrent waits of one client, which share their requests. */
export class Waits {
  readonly #api: WaitApi;
  readonly #reconnectTimeoutMs: number | undefined;
  /** The calls that are in no open request. */
  readonly #idle = new Set<Call>();
  #partial = 0;

  constructor(api: WaitApi, reconnectTimeoutMs: number | undefined) {
    this.#api = api;
    this.#reconnectTimeoutMs = reconnectTimeoutMs;
  }

  /** Returns a job once it has finished. */
  wait(id: string, signal: AbortSignal | undefined): Promise<Job> {
    if (!/^[0-9a-f]{32}$/.test(id)) return Promise.reject(notFound(id)); // it could spoil the others' request
    let unlisten = () => {};
    return new Promise<Job>((resolve, reject) => {
      const call: Call = { id, backoff: outage(this.#reconnectTimeoutMs), resolve, reject, leave() {} };
      this.#enqueue(call);
      unlisten = onAbort(signal, () => {
        call.leave();
        reject(abortReason(signal));
      });
      Promise.resolve().then(() => this.#start()); // lets the other calls of a Promise.all join
    }).finally(() => unlisten());
  }

  #enqueue(call: Call): void {
    this.#idle.add(call);
    call.leave = () => this.#idle.delete(call);
  }

  #start(): void {
    while (this.#idle.size >= MAX_IDS || (this.#idle.size > 0 && this.#partial < MAX_PARTIAL)) void this.#request();
  }

  async #request(): Promise<void> {
    const calls = new Set<Call>();
    const connection = new AbortController();
    for (const call of this.#idle) {
      this.#idle.delete(call);
      call.leave = () => {
        calls.delete(call);
        if (calls.size === 0) connection.abort();
      };
      if (calls.add(call).size === MAX_IDS) break;
    }
    const partial = calls.size < MAX_IDS;
    const timeoutMs = partial && ++this.#partial === MAX_PARTIAL ? SHORT_WAIT_MS : LONG_WAIT_MS;
    const ids = [...new Set([...calls].map((call) => call.id))];
    const page = await readPage(this.#api, ids, timeoutMs, connection.signal);
    for (const call of calls) if (settle(call, page)) calls.delete(call);
    if (calls.size > 0) await sleep(page.pauseMs, connection.signal).catch(() => {}); // all calls have left
    if (partial) this.#partial--;
    for (const call of calls) this.#enqueue(call);
    this.#start();
  }
}

/** Reports whether a page ends a call. Otherwise it may lengthen the page's pause. */
function settle(call: Call, page: WaitPage): boolean {
  const job = page.jobs.get(call.id);
  if (job) {
    call.resolve(job);
    return true;
  }
  if (!page.errors.has(call.id)) {
    call.backoff.reset();
    return false;
  }
  const error = page.errors.get(call.id);
  try {
    if (!isTemporary(error)) throw error;
    const delay = call.backoff.delay(error);
    if (page.failed) page.pauseMs = Math.max(page.pauseMs, delay); // otherwise the node has delayed its response
    return false;
  } catch {
    call.reject(error);
    return true;
  }
}
