import { Backoff } from "./backoff.ts";
import { receiptsOf } from "./batch.ts";
import { AquiferError, checkStatus, SkippedNodesError } from "./error.ts";
import type {
  GroupCancellation,
  GroupCounts,
  HeaderChanges,
  Job,
  JobEvent,
  JobFilter,
  Outcome,
  Receipt,
  Submission,
  UserDeletion,
} from "./job.ts";
import { type MapOptions, Mapper } from "./map.ts";
import { persist, resumable } from "./resume.ts";
import { Semaphore } from "./semaphore.ts";
import type { Appended, SessionMessage, SessionName } from "./session-name.ts";
import { parseEvents } from "./sse.ts";
import { chunks, endsWithin, onAbort, watchedJSON } from "./stream.ts";
import { Submitter } from "./submit.ts";
import { Waits } from "./wait.ts";
import type { WaitApi } from "./wait-page.ts";
import { Watchdog } from "./watchdog.ts";

// How long to wait for the node to end a stream after its final event.
const LINGER_MS = 1000;
// How many short requests are open at a time. Streams and waits do not count.
const MAX_SHORT = 128;

export interface ClientOptions {
  /** The node's token. In Node.js, the default is the variable AQUIFER_TOKEN. */
  token?: string | undefined;
  /** Sends the requests. The default is the global `fetch`. */
  fetch?: typeof fetch | undefined;
  /** How long to reconnect without progress before giving up. The default is 30,000. */
  reconnectTimeoutMs?: number | undefined;
}

export interface CallOptions {
  /** Aborts the request. It does not cancel the job. */
  signal?: AbortSignal | undefined;
  /** More request headers, such as X-Aqueduct-Durability. */
  headers?: Record<string, string> | undefined;
}

export interface WatchOptions extends CallOptions {
  /** Leaves the job's webhook alone. Otherwise the node skips the webhook if this call receives the result as the job finishes. */
  observe?: boolean | undefined;
}

export interface GroupOptions extends CallOptions {
  /** The user whose group it is. Required unless the client has a user token. */
  user_id?: string | number | undefined;
}

interface Page {
  jobs?: Job[];
  cancelled?: string[];
  deleted?: string[];
  redriven?: Receipt[];
  next_cursor?: string;
  skipped_nodes?: { node_id: string; error: string }[];
  operation_id?: string;
  may_still_run?: boolean;
}

/**
 * A client of a node's job API. An error response is thrown as an AquiferError.
 *
 * The methods that follow a job or take a filter reconnect. The others do not. All but `redrive` are safe to call again.
 * A filter that has missed a node of the cluster ends with a SkippedNodesError.
 */
export class Client {
  readonly #base: string;
  readonly #options: ClientOptions;
  readonly #submitter = new Submitter(
    (path, body, headers, signal) => this.#send("POST", path, { headers, signal }, body),
    () => this.#options.fetch === undefined, // another fetch may add each caller's own credentials
  );
  readonly #short = new Semaphore(MAX_SHORT);
  readonly #waits: Waits;
  readonly #gateway = { longestMs: Number.POSITIVE_INFINITY };

  /** @param url The node, such as http://localhost:8080. */
  constructor(url: string | URL, options: ClientOptions = {}) {
    if (!/^https?:\/\/[^/?#][^?#]*$/i.test(String(url))) {
      throw new TypeError(`url must be http:// or https:// with a host and without a query, got "${url}"`);
    }
    this.#base = new URL(url).href.replace(/\/$/, "");
    const { process } = globalThis as { process?: { env?: Record<string, string | undefined> } };
    this.#options = { ...options, token: options.token ?? process?.env?.AQUIFER_TOKEN?.trim() };
    this.#waits = new Waits(this.#waitApi(undefined), options.reconnectTimeoutMs);
  }

  /** Submits a job. The node has stored it when the result resolves. Many concurrent calls share their requests. */
  async submit(job: Submission, options: CallOptions = {}): Promise<Receipt> {
    return this.#submitter.submit(job, options.headers, options.signal);
  }

  /**
   * Submits up to 1,000 jobs, and returns a receipt or an error for each, in order.
   *
   * After a 429 or a 5xx, the later jobs with that job's `order_key`, or `after` its `group`, get 503. Resend them
   * before the next batch. After an invalid member, the later jobs `after` its group get 400.
   */
  async batch(jobs: readonly Submission[], options: CallOptions = {}): Promise<(Receipt | AquiferError)[]> {
    return receiptsOf(await (await this.#send("POST", "/jobs/batch", options, { jobs })).json());
  }

  /**
   * Runs jobs, and yields them once they have finished: in their order, or else as soon as possible.
   *
   * It reads `jobs` lazily, waits out a 429 and a restart, and yields a failed job like any other. For an invalid job it throws
   * a MapError, after the results before it. Leaving the loop cancels nothing, and a second run with the same idempotency keys
   * repeats no call.
   */
  map(
    jobs: Iterable<Submission> | AsyncIterable<Submission>,
    options: MapOptions & CallOptions = {},
  ): AsyncGenerator<Job, void> {
    const api = this.#waitApi(options.headers);
    const batch = async (body: string) => receiptsOf(await api.json("POST", "/jobs/batch", options.signal, body));
    return new Mapper({ ...api, batch }, options, this.#options.reconnectTimeoutMs).run(jobs);
  }

  /** Returns a job with its attempts and, once it has finished, its stored result. */
  async get(id: string, options: CallOptions = {}): Promise<Job> {
    return (await this.#send("GET", jobPath(id), options)).json();
  }

  /** Cancels a job and returns it. A job that has finished in another way gives status 409. */
  async cancel(id: string, options: CallOptions = {}): Promise<Job> {
    return (await this.#send("POST", `${jobPath(id)}/cancel`, options)).json();
  }

  /** Counts the members of a user's group. It gives status 503 while a node that may have members is absent. */
  async group(name: string | number, options: GroupOptions = {}): Promise<GroupCounts> {
    return (await this.#send("GET", groupPath(name, "", options), options)).json();
  }

  /**
   * Cancels the jobs after a user's group, through all later stages, and then its members.
   * For an hour, each new job that names the group is cancelled too.
   */
  async cancelGroup(name: string | number, options: GroupOptions = {}): Promise<GroupCancellation> {
    return (await this.#send("POST", groupPath(name, "/cancel", options), options)).json();
  }

  /** Runs a finished job again as a new job. A repeat returns the same job as a duplicate, unless `again` is set. */
  async redrive(
    id: string,
    changes?: HeaderChanges,
    options: CallOptions & { again?: boolean } = {},
  ): Promise<Receipt> {
    const path = `${jobPath(id)}/redrive${options.again ? "?again=true" : ""}`;
    return (await this.#send("POST", path, options, changes)).json();
  }

  /** Deletes a finished job with its result, and frees its idempotency key. One with work left gives status 409. */
  async delete(id: string, options: CallOptions = {}): Promise<void> {
    await (await this.#send("DELETE", jobPath(id), options)).json();
  }

  /** Yields the jobs that match a filter, from newest to oldest, without their headers, attempts and results. */
  async *listJobs(filter: JobFilter = {}, options: CallOptions = {}): AsyncGenerator<Job, void> {
    for await (const page of this.#pages("GET", "/jobs", filter, options)) yield* page.jobs ?? [];
  }

  /** Cancels the unfinished jobs that match a filter, and returns their IDs. An empty filter needs `all`. */
  async cancelJobs(filter: JobFilter & { all?: true }, options: CallOptions = {}): Promise<string[]> {
    const ids: string[] = [];
    for await (const page of this.#pages("POST", "/jobs/cancel", filter, options)) ids.push(...(page.cancelled ?? []));
    return ids;
  }

  /** Deletes the finished jobs that match a filter, and returns their IDs. An empty filter needs `all`. */
  async deleteJobs(filter: JobFilter & { all?: true }, options: CallOptions = {}): Promise<string[]> {
    const ids: string[] = [];
    for await (const page of this.#pages("DELETE", "/jobs", filter, options)) ids.push(...(page.deleted ?? []));
    return ids;
  }

  /**
   * Cancels a user's work, and deletes the user's jobs, files, batches and sessions in the whole fleet.
   *
   * It is safe to repeat. A `SkippedNodesError` means that the user's jobs may still run on some nodes.
   */
  async deleteUser(userId: string, options: CallOptions & { host?: string } = {}): Promise<UserDeletion> {
    const query = options.host === undefined ? "" : `?${new URLSearchParams({ host: options.host })}`;
    const response = await this.#send("DELETE", `/users/${segment(userId, "userId must be an ID")}${query}`, options);
    const done: UserDeletion & Pick<Page, "skipped_nodes"> & { may_still_run?: boolean } = await response.json();
    if (done.may_still_run) throw new SkippedNodesError(new Map(done.skipped_nodes?.map((n) => [n.node_id, n.error])));
    return done;
  }

  /**
   * Redrives each matching job once. A filter without `status` and `response_status` selects failed jobs.
   * New `headers` need `target`. A filter with `webhook` runs completed jobs only with `again`.
   */
  async redriveJobs(
    filter: JobFilter & { again?: true },
    changes?: HeaderChanges,
    options: CallOptions = {},
  ): Promise<Receipt[]> {
    const receipts: Receipt[] = [];
    for await (const page of this.#pages("POST", "/jobs/redrive", filter, options, changes)) {
      receipts.push(...(page.redriven ?? []));
    }
    return receipts;
  }

  /**
   * Waits until a job has finished. A failed job is an outcome, not an exception.
   *
   * It leaves the job's webhook alone. Calls without `headers` share their requests.
   */
  async wait(id: string, options: CallOptions = {}): Promise<Outcome> {
    if (options.headers) return this.#streamedOutcome(id, options);
    jobPath(id); // throws for a bad ID
    const { job_id, status, result } = await this.#waits.wait(id, options.signal);
    if (status !== "completed" || !result) {
      return this.#short.run(() => this.#streamedOutcome(id, options), options.signal); // a job lacks some of its fields
    }
    const { response_status, headers: response_headers, body, body_encoding, body_truncated } = result;
    const optional = Object.entries({ response_headers, body_encoding, body_truncated }).filter(([, value]) => value);
    return { job_id, response_status, body, ...Object.fromEntries(optional), status };
  }

  #waitApi(headers: CallOptions["headers"]): WaitApi {
    return {
      json: (method, path, signal, body) =>
        watchedJSON((signal) => this.#open(method, path, { headers, signal }, body), signal),
      gateway: this.#gateway,
    };
  }

  async #streamedOutcome(id: string, options: CallOptions): Promise<Outcome> {
    for await (const { event, data } of this.events(id, { ...options, observe: true })) {
      if (event === "completed") return { ...data, status: event };
      if (event === "failed") return { ...data, status: event };
    }
    throw new Error(`the stream of job ${id} ended without a final event`);
  }

  /**
   * Yields a job's events after `lastEventId`, up to `completed` or `failed`. A broken stream is resumed.
   *
   * The node skips the job's webhook if an open stream receives the final event, unless `observe` is set.
   */
  async *events(id: string, options: WatchOptions & { lastEventId?: string } = {}): AsyncGenerator<JobEvent, void> {
    const path = `${jobPath(id)}/stream${options.observe ? "?observe=true" : ""}`;
    const backoff = new Backoff(this.#options.reconnectTimeoutMs, options.signal);
    let last = options.lastEventId ?? "";
    for (;;) {
      const connection = new AbortController();
      const unlisten = onAbort(options.signal, () => connection.abort(options.signal?.reason));
      try {
        const headers = { ...options.headers, ...(last && { "Last-Event-ID": last }) };
        const response = await this.#open("GET", path, { headers, signal: connection.signal });
        if (response.status === 204) return; // the caller already has the final event
        const events = parseEvents(chunks(response), last);
        for await (const { id, event, data } of events) {
          if (event === "closing") continue;
          backoff.reset();
          last = id;
          const final = event === "completed" || event === "failed";
          // If the client closed first, the node might count the result as undelivered.
          if (final) await endsWithin(events, LINGER_MS).then(() => connection.abort());
          yield { id, event, data: JSON.parse(data) } as JobEvent;
          if (final) return;
        }
        throw new TypeError(`the stream of job ${id} ended without a final event`);
      } catch (error) {
        if (error instanceof AquiferError && error.status !== 429 && error.status < 500) throw error;
        await backoff.wait(error);
      } finally {
        unlisten();
      }
    }
  }

  /**
   * Waits for the target's response to a job, and returns its status, its Content-Type and its decoded body as it arrives.
   * A broken body is resumed. The job needs `stream_response`; for a call through a route, pass its API key in `headers`.
   */
  async response(id: string, { signal, headers }: CallOptions = {}): Promise<Response> {
    const path = `${jobPath(id)}/response`;
    const { reconnectTimeoutMs } = this.#options;
    const connections = new Watchdog();
    const backoff = new Backoff(reconnectTimeoutMs, signal);
    const reopen = (query: string, signal: AbortSignal) => this.#open("GET", path + query, { headers, signal });
    const unlisten = onAbort(signal, () => connections.abort(signal?.reason));
    const open = () => connections.send((signal) => reopen("", signal));
    const first = await persist(open, backoff).finally(unlisten);
    const status = Number(first.headers.get("X-Aqueduct-Upstream-Status"));
    return resumable({ first, connections, reopen, signal, reconnectTimeoutMs }, status);
  }

  /** Writes a JSON value into a WebSocket session, which it starts if need be. A repeat of `messageId` adds nothing. */
  async append(to: SessionName, messageId: string, payload: unknown, options: CallOptions = {}): Promise<Appended> {
    const query = new URLSearchParams(textsOf(to));
    const message = { message_id: messageId, payload };
    return (await this.#send("POST", `/websocket/messages?${query}`, options, message)).json();
  }

  /**
   * Writes up to 1,000 messages into any sessions, and returns a receipt or an error for each, in order.
   *
   * After a 429 or a 503, the later messages of that session get 503. Resend them before the next batch.
   */
  async appendBatch(list: readonly SessionMessage[], options: CallOptions = {}): Promise<(Appended | AquiferError)[]> {
    const messages = list.map(({ payload, ...names }) => ({ ...textsOf(names), payload }));
    return receiptsOf<Appended>(await (await this.#send("POST", "/websocket/messages", options, { messages })).json());
  }

  async *#pages(
    method: string,
    path: string,
    filter: JobFilter,
    options: CallOptions,
    json?: object,
  ): AsyncGenerator<Page, void> {
    // The node rejects an empty value. Dropping an undefined one instead would select more jobs than the caller meant.
    const query = new URLSearchParams();
    for (const [name, value] of Object.entries(filter)) query.set(name, String(value ?? ""));
    const skipped = new Map<string, string>();
    for (;;) {
      const backoff = new Backoff(this.#options.reconnectTimeoutMs, options.signal);
      const response = await persist(() => this.#send(method, `${path}?${query}`, options, json), backoff);
      const page: Page = await response.json();
      yield page;
      for (const { node_id, error } of page.skipped_nodes ?? []) skipped.set(node_id, error);
      if (!page.next_cursor) {
        const storedForStopped = page.operation_id && !page.may_still_run;
        if (skipped.size > 0 && !storedForStopped) throw new SkippedNodesError(skipped, page.operation_id);
        return;
      }
      query.set("cursor", page.next_cursor);
    }
  }

  /** Sends a short request, once a connection is free. */
  #send(method: string, path: string, options: CallOptions, json?: object | string): Promise<Response> {
    const body = json && (typeof json === "string" ? json : JSON.stringify(json)); // the caller may change it meanwhile
    return this.#short.run(() => this.#open(method, path, options, body), options.signal);
  }

  async #open(method: string, path: string, options: CallOptions, json?: object | string): Promise<Response> {
    const { token, fetch: send = fetch } = this.#options;
    const headers = new Headers(options.headers);
    if (token) headers.set("X-Aqueduct-Token", token);
    if (json) headers.set("Content-Type", "application/json");
    const body = typeof json === "object" ? JSON.stringify(json) : (json ?? null);
    return checkStatus(await send(this.#base + path, { method, headers, body, signal: options.signal ?? null }));
  }
}

/** The node rejects an empty value. Dropping an undefined one instead would name another session. */
function textsOf(name: SessionName): Record<string, string> {
  return Object.fromEntries(Object.entries(name).map(([field, value]) => [field, String(value ?? "")]));
}

function jobPath(id: string): string {
  return `/jobs/${segment(id, "id must be a job ID")}`;
}

function groupPath(name: string | number, action: string, { user_id }: GroupOptions): string {
  const query = user_id === undefined ? "" : `?${new URLSearchParams({ user_id: String(user_id) })}`;
  return `/groups/${segment(String(name ?? ""), 'name must not be empty, "." or ".."')}${action}${query}`;
}

/** Escapes a name for a path. A URL parser resolves dot segments, even escaped ones, so those break the rule. */
function segment(name: string, rule: string): string {
  if (/^\.{0,2}$/.test(name ?? "")) throw new TypeError(`${rule}, got ${JSON.stringify(name)}`);
  return encodeURIComponent(name);
}
