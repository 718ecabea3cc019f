import { throwIfAborted } from "../../../websocket/js/react-native.mjs";
import { type Backoff, DEFAULT_TIMEOUT_MS, outage, sleep } from "./backoff.ts";
import { batchBody } from "./batch.ts";
import { AquiferError, MapError } from "./error.ts";
import type { Job, Receipt, Submission } from "./job.ts";
import { Spool } from "./spool.ts";
import { abortable } from "./stream.ts";
import { isTemporary, LONG_WAIT_MS, MAX_IDS, readPage, SHORT_WAIT_MS, type WaitApi } from "./wait-page.ts";

// Half of a node's default limit on a body.
const BATCH_LENGTH = 512 << 10;
// How long a slow input is read before its jobs are submitted.
const READ_MS = 50;
// A node that has responded once gets this many times reconnectTimeoutMs, because a restart can take minutes.
const RESTART_FACTOR = 10;

/** The state of a map. `finished` includes `failed`, and the jobs that wait for their turn to be yielded. */
export interface MapProgress {
  submitted: number;
  finished: number;
  failed: number;
  /** The rejection or the failure that the map is waiting out. */
  retrying: unknown;
}

export interface MapOptions {
  /** If false, each job is yielded as soon as it has finished. The default is the order of the input. */
  ordered?: boolean | undefined;
  /** Limits the jobs that were read from the input and have not finished. The default is 1,000. */
  maxUnfinished?: number | undefined;
  /** Called after each request. */
  onProgress?: ((progress: MapProgress) => void) | undefined;
  /** Ends the map. It cancels no job. */
  signal?: AbortSignal | undefined;
}

export interface MapApi extends WaitApi {
  /** Submits the body of POST /jobs/batch. */
  batch(body: string): Promise<(Receipt | AquiferError)[]>;
}

/** One call of map. After an error it submits no later job, and throws once the results before it are yielded. */
export class Mapper {
  readonly #api: MapApi;
  readonly #options: MapOptions;
  readonly #ordered: boolean;
  readonly #maxUnfinished: number;
  readonly #restartMs: number;

  /** The number of jobs read from the input. */
  #read = 0;
  /** The position at which the input has ended, or that of the first error. */
  #end = Number.POSITIVE_INFINITY;
  #error: { thrown: unknown } | undefined;
  #unsent: { position: number; text: string }[] = [];
  #batchJobs = MAX_IDS;
  #sendAt = 0;
  /** The positions of each job. An idempotency key may be repeated. */
  readonly #unfinished = new Map<string, number[]>();
  /** Those that the node has deleted, as map yields them. */
  readonly #gone = new Map<string, Job>();
  readonly #counts = { submitted: 0, finished: 0, failed: 0 };
  #warned = "";
  #rejection: unknown;
  #failure: unknown;
  #submitting: Backoff;
  readonly #waiting: Backoff;

  constructor(api: MapApi, options: MapOptions, reconnectTimeoutMs = DEFAULT_TIMEOUT_MS) {
    this.#api = api;
    this.#options = options;
    this.#ordered = options.ordered ?? true;
    this.#maxUnfinished = options.maxUnfinished ?? MAX_IDS;
    if (!(Number.isInteger(this.#maxUnfinished) && this.#maxUnfinished >= 1)) {
      throw new RangeError(`maxUnfinished must be an integer of at least 1, got ${options.maxUnfinished}`);
    }
    this.#restartMs = RESTART_FACTOR * reconnectTimeoutMs;
    this.#submitting = outage(reconnectTimeoutMs);
    this.#waiting = outage(this.#restartMs);
  }

  async *run(jobs: Iterable<Submission> | AsyncIterable<Submission>): AsyncGenerator<Job, void> {
    const input = Symbol.asyncIterator in jobs ? jobs[Symbol.asyncIterator]() : jobs[Symbol.iterator]();
    const spool = new Spool();
    let turn = 0;
    try {
      while (this.#unfinished.size > 0 || this.#unsent.length > 0 || this.#read < this.#end) {
        if (this.#unsent.length === 0) await this.#readInput(input);
        if (this.#unsent.length > 0 && (this.#unfinished.size === 0 || performance.now() >= this.#sendAt)) {
          await this.#submit();
          this.#report();
        }
        for (const [position, job] of await this.#collect()) {
          if (this.#ordered && position !== turn) {
            spool.put(position, job);
            continue;
          }
          for (let due: Job | undefined = job; due && (!this.#ordered || turn < this.#end); due = spool.pop(++turn)) {
            yield due;
          }
        }
      }
    } finally {
      spool.close();
      await abortable(input.return?.(), this.#options.signal); // an abort may have left it blocked
    }
    if (this.#error) throw this.#error.thrown;
  }

  #room(): number {
    return this.#maxUnfinished - (this.#counts.submitted - this.#counts.finished) - this.#unsent.length;
  }

  async #readInput(input: Iterator<Submission> | AsyncIterator<Submission>): Promise<void> {
    const deadline = performance.now() + READ_MS;
    let length = 0;
    for (let room = Math.min(this.#room(), MAX_IDS); room > 0 && this.#read < this.#end; room--) {
      if (length >= BATCH_LENGTH || (length > 0 && performance.now() >= deadline)) return;
      let next: IteratorResult<Submission> | undefined;
      let thrown: unknown;
      const stopSending = this.#sendDuringPause(deadline);
      try {
        next = await abortable(input.next(), this.#options.signal);
      } catch (error) {
        thrown = error;
      }
      await stopSending?.();
      throwIfAborted(this.#options.signal);
      if (this.#read >= this.#end) return; // a job was rejected meanwhile
      if (!next) return this.#stop(this.#read, { thrown });
      if (next.done) return this.#stop(this.#read, undefined);
      try {
        const text = JSON.stringify(next.value ?? null) ?? "null";
        this.#unsent.push({ position: this.#read++, text });
        length += text.length;
      } catch (error) {
        this.#fail(this.#read, error);
      }
    }
  }

  /** Submits the unsent jobs from `deadline` on. The result stops that, and throws the error that has ended it. */
  #sendDuringPause(deadline: number): (() => Promise<void>) | undefined {
    if (this.#unsent.length === 0) return undefined;
    let sending = Promise.resolve();
    let paused = true;
    const send = () => {
      sending = this.#submit().then(() => {
        if (paused && this.#unsent.length > 0) timer = setTimeout(send, Math.max(this.#sendAt - performance.now(), 0));
      });
      sending.catch(() => {}); // it is thrown after the pause
    };
    let timer = setTimeout(send, Math.max(deadline - performance.now(), 0));
    return () => {
      paused = false;
      clearTimeout(timer);
      return sending;
    };
  }

  #stop(position: number, error: { thrown: unknown } | undefined): void {
    if (position >= this.#end) return;
    this.#end = position;
    this.#error = error;
    this.#unsent = this.#unsent.filter((job) => job.position < position);
    for (const [id, [first = 0]] of this.#unfinished) {
      if (this.#ordered && first >= position) this.#unfinished.delete(id);
    }
  }

  #fail(position: number, cause: unknown): void {
    this.#stop(position, { thrown: new MapError(position, cause) });
  }

  async #submit(): Promise<void> {
    const delay = this.#sendAt - performance.now();
    if (delay > 0) await sleep(delay, this.#options.signal);
    const batch = this.#unsent.slice(0, this.#batchJobs);
    let results: (Receipt | AquiferError)[];
    try {
      results = await this.#api.batch(batchBody(batch));
    } catch (error) {
      throwIfAborted(this.#options.signal);
      if (!(error instanceof AquiferError && error.status === 413)) return this.#postpone([error]);
      this.#batchJobs = Math.ceil(batch.length / 2);
      if (batch.length > 1) return;
      results = [error];
    }
    const isRejection = (result: unknown) => result instanceof AquiferError && isTemporary(result);
    const rejections = results.filter(isRejection);
    this.#unsent.splice(0, batch.length, ...batch.filter((_, i) => isRejection(results[i])));
    if (this.#unsent.length === 0) this.#batchJobs = MAX_IDS;
    if (rejections.length < batch.length) this.#submitting = outage(this.#restartMs);
    for (const [i, { position, text }] of batch.entries()) {
      const result = results[i];
      if (result && !(result instanceof AquiferError) && result.job_gone) {
        const [{ job_id, status }, { user_id, idempotent_key }] = [result, JSON.parse(text)];
        this.#gone.set(job_id, { job_id, status, user_id, idempotent_key, job_gone: true } as Job);
      }
      if (result && !isRejection(result)) this.#record(position, result);
    }
    this.#postpone(rejections);
  }

  #record(position: number, result: Receipt | AquiferError): void {
    if (result instanceof AquiferError) {
      this.#fail(position, result);
    } else if (result.payload_mismatch) {
      this.#fail(position, `payload_mismatch: its idempotency key belongs to job ${result.job_id}, another request`);
    } else if (position < this.#end || !this.#ordered) {
      this.#unfinished.set(result.job_id, [...(this.#unfinished.get(result.job_id) ?? []), position]);
      this.#counts.submitted++;
      const warnings = result.warnings?.join("; ");
      if (warnings && warnings !== this.#warned) console.warn(`aquifer: the job at position ${position}: ${warnings}`);
      this.#warned = warnings ?? this.#warned;
    }
  }

  /** Schedules the next submission, or throws. A 429 is waited out for as long as it lasts. */
  #postpone(errors: unknown[]): void {
    const full = errors.find((error) => error instanceof AquiferError && error.status === 429);
    this.#rejection = full ?? errors[0];
    if (errors.length === 0) return;
    if (!isTemporary(this.#rejection)) throw this.#rejection;
    if (full) this.#submitting = outage(Math.max(this.#restartMs, DEFAULT_TIMEOUT_MS));
    this.#sendAt = performance.now() + this.#submitting.delay(this.#rejection);
  }

  /** Returns how long the next request may wait for a result. */
  #timeoutMs(): number {
    const longest = this.#unfinished.size > MAX_IDS ? SHORT_WAIT_MS : LONG_WAIT_MS;
    if (this.#unsent.length > 0) return Math.max(Math.min(longest, this.#sendAt - performance.now()), 0);
    return this.#read < this.#end && this.#room() > 0 ? 0 : longest;
  }

  /** Returns the jobs that finish next, with their positions. */
  async #collect(): Promise<[number, Job][]> {
    const finished: [number, Job][] = [];
    if (this.#unfinished.size === 0) return finished;
    const timeoutMs = this.#timeoutMs();
    const ids = [...this.#unfinished.keys()].slice(0, MAX_IDS);
    const page = await readPage(this.#api, ids, timeoutMs, this.#options.signal);
    throwIfAborted(this.#options.signal);
    this.#failure = undefined;
    for (const id of ids) {
      const job = page.jobs.get(id) ?? this.#gone.get(id);
      const [positions, error] = [this.#unfinished.get(id), page.errors.get(id)];
      this.#gone.delete(id);
      if (!positions) continue;
      this.#unfinished.delete(id);
      if (job) {
        for (const position of positions) finished.push([position, job]);
      } else if (!error || isTemporary(error)) {
        this.#failure ??= error;
        this.#unfinished.set(id, positions); // after the jobs that this request had no room for
      } else if (page.failed) {
        throw error;
      } else {
        this.#fail(positions[0] ?? 0, error);
      }
    }
    this.#counts.finished += finished.length;
    this.#counts.failed += finished.filter(([, job]) => job.status === "failed").length;
    if (finished.length > 0 || !this.#failure) this.#waiting.reset();
    this.#report();
    const delay = this.#failure ? this.#waiting.delay(this.#failure) : 0;
    const pause = page.failed ? delay : Math.min(page.pauseMs, timeoutMs);
    if (pause > 0) await sleep(pause, this.#options.signal);
    return finished;
  }

  #report(): void {
    this.#options.onProgress?.({ ...this.#counts, retrying: this.#failure ?? this.#rejection });
  }
}
