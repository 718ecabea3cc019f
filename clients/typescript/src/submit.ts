import { abortReason } from "../../../websocket/js/react-native.mjs";
import { batchBody, receiptsOf } from "./batch.ts";
import { AquiferError } from "./error.ts";
import type { Receipt, Submission } from "./job.ts";
import { type HeaderMap, OwnerCache, userOf } from "./owners.ts";
import { onAbort } from "./stream.ts";
import { MAX_IDS } from "./wait-page.ts";

const MAX_OPEN = 8;
// A node that is short of memory rejects bodies of 64 KiB or more first.
const MAX_LENGTH = 60 << 10;

/** Sends a short request, and throws for an error response. */
type Post = (path: string, body: string, headers: HeaderMap, signal: AbortSignal | undefined) => Promise<Response>;

interface Call {
  user: string | undefined;
  text: string;
  /** Without a receipt, the caller sends its job alone. */
  resolve(receipt: Receipt | undefined): void;
  reject(error: unknown): void;
  /** Takes the call out of its request, or out of the waiting calls. */
  leave(): void;
}

/** The calls with the same headers. */
interface Queue {
  name: string;
  headers: HeaderMap;
  open: number;
  waiting: Set<Call>;
}

/**
 * The concurrent submissions of one client, which share their requests.
 *
 * A call sends its own POST /jobs unless MAX_OPEN requests are open. Then it waits, and the next request takes the waiting
 * calls together as a POST /jobs/batch.
 */
export class Submitter {
  readonly #post: Post;
  readonly #mayShare: () => boolean;
  readonly #owners = new OwnerCache();
  readonly #queues = new Map<string, Queue>();

  constructor(post: Post, mayShare: () => boolean) {
    this.#post = post;
    this.#mayShare = mayShare;
  }

  async submit(job: Submission, own: HeaderMap | undefined, signal: AbortSignal | undefined): Promise<Receipt> {
    const [user, text, headers] = [userOf(job), JSON.stringify(job), { ...own }]; // the caller may change them meanwhile
    const alone = () => this.#owners.submit(user, headers, (all) => this.#post("/jobs", text, all, signal));
    if (text.length >= MAX_LENGTH / 2 || !this.#mayShare()) return alone();
    const name = JSON.stringify(headers);
    const queue = this.#queues.get(name) ?? { name, headers, open: 0, waiting: new Set() };
    this.#queues.set(name, queue);
    if (queue.open >= MAX_OPEN) return (await enqueue(queue, user, text, signal)) ?? alone();
    queue.open++;
    return alone().finally(() => this.#release(queue));
  }

  /** Starts the next request in place of one that has ended. */
  #release(queue: Queue): void {
    const calls: Call[] = [];
    let room = MAX_LENGTH;
    for (const call of queue.waiting) {
      room -= call.text.length + 1;
      if (room < 0 || calls.length === MAX_IDS) break;
      queue.waiting.delete(call);
      calls.push(call);
    }
    if (calls.length > 1) {
      void this.#share(calls, queue.headers).finally(() => this.#release(queue));
      return;
    }
    calls[0]?.resolve(undefined); // any two calls fit, so no other is waiting
    if (--queue.open === 0) this.#queues.delete(queue.name);
  }

  async #share(calls: Call[], headers: HeaderMap): Promise<void> {
    const connection = new AbortController();
    let callers = calls.length;
    for (const call of calls) call.leave = () => --callers === 0 && connection.abort();
    const user = calls.every((call) => call.user === calls[0]?.user) ? calls[0]?.user : undefined;
    const send = (all: HeaderMap) => this.#post("/jobs/batch", batchBody(calls), all, connection.signal);
    try {
      const results = receiptsOf(await this.#owners.batch(user, headers, async (all) => (await send(all)).json()));
      for (const [i, call] of calls.entries()) {
        const result = results[i];
        // A job may get 400 or 503 because of another job with its order key, group or owner. A load balancer also sends a
        // lone job to another node after a 503.
        if (!(result instanceof AquiferError)) call.resolve(result);
        else if (result.status === 400 || result.status === 503) call.resolve(undefined);
        else call.reject(result);
      }
    } catch (error) {
      // The cause of a 4xx may be one job, the size, or a gateway that allows only POST /jobs.
      const alone = error instanceof AquiferError && (error.status < 500 || error.status === 503);
      for (const call of calls) alone ? call.resolve(undefined) : call.reject(error);
    }
  }
}

function enqueue(queue: Queue, user: Call["user"], text: string, signal?: AbortSignal): Promise<Receipt | undefined> {
  let unlisten = () => {};
  return new Promise<Receipt | undefined>((resolve, reject) => {
    const call: Call = { user, text, resolve, reject, leave: () => queue.waiting.delete(call) };
    queue.waiting.add(call);
    unlisten = onAbort(signal, () => {
      call.leave();
      reject(abortReason(signal));
    });
  }).finally(() => unlisten());
}
