// Reads one response over as many connections as it takes. It never sends the request again.

import { WAKE_EVENTS } from "./aquifer.mjs";
import { abortReason, throwIfAborted } from "./react-native.mjs";
import { ResumePolicy } from "./resume-policy.mjs";
import { GATEWAY_ERROR, STREAM_HEADER } from "./stream-handle.mjs";

// A request that fails this soon has probably not left the device.
const OFFLINE_FAILURE_MS = 300;
// A page that wakes up leaves a shorter wait alone, because its connection has just worked.
const MIN_WAIT_MS = 1000;
const STREAM_WAKE_EVENTS = [...WAKE_EVENTS, "resume"];
// A front door sends these when it has lost its connection to the node, or has waited too long. 524 is Cloudflare's timeout.
const FRONT_DOOR_GAVE_UP = [502, 504, 524];

/** @typedef {{ response?: Response, chunk?: Uint8Array, error?: unknown }} Progress It is empty at the end of the body. */

export class ResumingReader {
  /** @type {Map<string, ResumingReader>} */
  static #active = new Map();

  /** @type {unknown} Why the response has ended early. */
  error;
  #handle;
  #signal;
  #lifetime = new AbortController();
  #connection = new AbortController();
  /** @type {ReadableStreamDefaultReader<Uint8Array> | undefined} */
  #body;
  #offset = 0;
  #padding = 0; // bytes that precede the body on this connection
  #sentRequest = false;
  #ordinary;
  #confirmed = false; // a node has had the request in a state that outlasts its connection
  #failedAtOnce = false;
  /** @type {Response | undefined} The page gets it unless a resume succeeds. */
  #frontDoorError;
  /** @type {Promise<void> | undefined} Ends when the page leaves the back/forward cache. */
  #cached;

  /**
   * @param {import("./stream-handle.mjs").StreamHandle} handle
   * @param {AbortSignal | null} [signal]
   * @param {boolean} [ordinary] See requestToMark.
   */
  constructor(handle, signal, ordinary = false) {
    this.#ordinary = ordinary;
    this.#handle = handle;
    this.#signal = signal;
    // A node serves one connection for each response, so two readers would cut each other off.
    const earlier = ResumingReader.#active.get(handle.state.id);
    if (earlier) earlier.#disconnect(new DOMException("resumeAnswer has taken over the response", "AbortError"));
    ResumingReader.#active.set(handle.state.id, this);
    signal?.addEventListener("abort", this.#onAbort);
    for (const listener of this.#pageHideListeners) globalThis.addEventListener?.("pagehide", listener);
  }

  /**
   * Returns the first response, which may be that of a resume. If a node keeps it, the caller must use read for its body.
   *
   * @param {(signal: AbortSignal) => Promise<Response>} [send] Sends the request, unless an earlier page has done that.
   */
  async open(send) {
    const progress = await this.#await(send ? this.#request(send) : Promise.resolve({ error: connectionLost() }));
    const response = /** @type {Response} */ (progress.response);
    const kept = this.#handle.noteNode(response);
    this.#handle.update({ needsCookies: false });
    if (kept) {
      this.#useBody(response);
    } else {
      this.#detach();
      this.#handle.forget();
      // The node takes a proxy that has given up for a client that will return.
      if (this.#handle.statusOf(response) === GATEWAY_ERROR && !response.redirected) this.#handle.cancel();
    }
    return { response, kept };
  }

  /** Returns the next chunk, or undefined at the end. */
  async read() {
    const { chunk } = await this.#await(this.#readConnection());
    if (chunk) this.#offset += chunk.length;
    else this.#release();
    return chunk;
  }

  /** Frees the node's copy. */
  #release() {
    if (this.#lifetime.signal.aborted) return;
    this.#detach();
    this.#handle.forget();
    this.#handle.cancelOnce();
  }

  /**
   * Hangs up on the backend.
   *
   * @param {unknown} [reason]
   */
  cancel(reason) {
    if (this.#lifetime.signal.aborted) return;
    this.#disconnect(reason);
    // React's strict mode aborts its first resumeAnswer at once, and then calls it again.
    if (!this.#sentRequest && !this.#body) return;
    this.#handle.forget();
    this.#handle.cancel();
  }

  #onAbort = () => this.cancel(abortReason(this.#signal));

  // A browser lets the requests of a page in the back/forward cache finish, so one without a response, which may be saving a form, is
  // left alone.
  #onPageHide = (/** @type {{ persisted: boolean }} */ { persisted }) => {
    if (this.#handle.name) return;
    if (!persisted) this.#handle.cancelOnce();
    else if (this.#body && !this.#cached) this.#pause();
  };

  // Closing the connection makes the reader resume when the page returns.
  #pause() {
    this.#cached = new Promise((resolve) => addEventListener("pageshow", resolve, { once: true })).then(() => {
      this.#cached = undefined;
    });
    this.#handle.cancelUnlessResumed();
    this.#connection.abort(connectionLost());
  }

  // Firefox may interrupt one listener when it closes a tab. A repeated cancellation is harmless.
  #pageHideListeners = [this.#onPageHide, this.#onPageHide.bind(this)];

  #detach() {
    this.#lifetime.abort(this.error);
    ResumingReader.#active.delete(this.#handle.state.id);
    this.#signal?.removeEventListener("abort", this.#onAbort);
    for (const listener of this.#pageHideListeners) globalThis.removeEventListener?.("pagehide", listener);
  }

  /** @param {unknown} reason */
  #disconnect(reason) {
    this.error = reason;
    this.#detach();
    this.#connection.abort();
  }

  /**
   * @param {(signal: AbortSignal) => Promise<Response>} send
   * @returns {Promise<Progress>}
   */
  async #request(send) {
    const start = Date.now();
    this.#sentRequest = true;
    try {
      const response = await send(eitherSignal(this.#connection, this.#signal));
      this.#handle.dropEarlierRun(response);
      if (FRONT_DOOR_GAVE_UP.includes(response.status) && !this.#handle.isEchoedBy(response) && !response.redirected) {
        this.#frontDoorError = response;
      }
      const repeatedByBrowser = response.headers.has(`${STREAM_HEADER}-repeat`) && this.#handle.noteNode(response);
      return repeatedByBrowser || this.#frontDoorError ? { error: connectionLost() } : { response };
    } catch (error) {
      this.#failedAtOnce = Date.now() - start < OFFLINE_FAILURE_MS;
      return { error };
    }
  }

  /** @param {Response} response */
  #useBody({ body, headers }) {
    this.#body = body?.getReader();
    this.#padding = Number(headers.get(`${STREAM_HEADER}-padding`));
  }

  /** @returns {Promise<Progress>} */
  async #readConnection() {
    try {
      for (const body = this.#body; ; ) {
        const received = (await body?.read())?.value;
        if (!received || body !== this.#body) return {};
        const chunk = received.subarray(this.#padding);
        this.#padding -= received.length - chunk.length;
        if (chunk.length > 0) return { chunk };
      }
    } catch (error) {
      return { error };
    }
  }

  /**
   * Waits for the connection's progress, and resumes if it fails or is silent.
   *
   * @param {Promise<Progress> | undefined} pending Undefined while there is no connection.
   * @returns {Promise<Progress>}
   */
  async #await(pending) {
    const policy = new ResumePolicy(this.#ordinary && !this.#body);
    /** @type {number | undefined} */
    let delay = policy.nextSilence();
    let failure;
    let reachable = true;
    while (delay !== undefined) {
      /** @type {Progress & { status?: number }} */
      const outcome = (await this.#race([pending], delay)) ?? (await this.#resume(pending, policy.timeout));
      const { status, response } = outcome;
      if ("error" in outcome) {
        failure ??= outcome.error;
        pending = undefined;
        delay = policy.connectionFailed();
      } else if (!("status" in outcome) || (response && !this.#body)) {
        return outcome;
      } else if (this.#frontDoorError && !this.#confirmed && status !== 403) {
        break;
      } else if (status === undefined) {
        delay = this.#failedAtOnce ? undefined : policy.unreachable();
      } else if (status === 410 && this.#body) {
        break; // nothing else ends a connection that is only silent
      } else {
        delay = policy.responded(status, { failed: !pending, ...this.#knowledge });
      }
      reachable = status !== undefined;
      if (response) {
        this.#useBody(response);
        pending = this.#readConnection();
      }
      if (pending) delay ??= policy.nextSilence();
    }
    if (this.#frontDoorError && !this.#body) return { response: this.#frontDoorError };
    this.#disconnect(failure ?? connectionLost());
    this.#handle.forget();
    if (this.#handle.state.node) this.#handle.cancel();
    else if (!reachable && this.#sentRequest) this.#handle.cancelUnconfirmed();
    throw this.error;
  }

  get #knowledge() {
    // After a timeout, nginx avoids that node for 10 s. A 502 more likely means that the node has died.
    const nodeLikelyAlive = this.#confirmed && this.#frontDoorError?.status !== 502;
    return { confirmed: this.#confirmed, nodeKnown: Boolean(this.#handle.state.node), nodeLikelyAlive };
  }

  /**
   * Reports whether the front door has only replaced the site's own error with its page.
   *
   * @param {Response} resumed
   */
  #isReplacedError({ headers }) {
    const original = new URLSearchParams(headers.get(`${STREAM_HEADER}-original`) ?? "");
    return !this.#body && Number(original.get("status")) === this.#frontDoorError?.status;
  }

  /**
   * Opens a second connection, which replaces the first if a node sends the response on it before the first makes progress.
   * The status is undefined after a network error.
   *
   * @param {Promise<Progress> | undefined} pending
   * @param {number} timeout
   * @returns {Promise<Progress & { status?: number }>}
   */
  async #resume(pending, timeout) {
    if (this.#cached) await this.#cached;
    let unused = new AbortController();
    try {
      const attempt = this.#handle.resume(this.#offset, unused.signal).then((resumed) => resumed && { resumed });
      const outcome = await this.#race([pending, attempt], timeout);
      if (!outcome || !("resumed" in outcome)) return outcome ?? { status: undefined };
      const status = this.#isReplacedError(outcome.resumed) ? 410 : this.#handle.statusOf(outcome.resumed);
      this.#failedAtOnce = false;
      this.#confirmed ||= status === 200 || (status === 202 && !outcome.resumed.headers.has(`${STREAM_HEADER}-waiting`));
      if (status !== 200) return { status };
      [this.#connection, unused] = [unused, this.#connection];
      return { status, response: outcome.resumed };
    } finally {
      unused.abort();
    }
  }

  /**
   * Returns the first result, or undefined after the timeout or when the page wakes up. It throws if the reader ends.
   *
   * @template {Promise<unknown>} P
   * @param {(P | undefined)[]} promises
   * @param {number} timeout
   * @returns {Promise<Awaited<P> | undefined>}
   */
  async #race(promises, timeout) {
    const { signal } = this.#lifetime;
    throwIfAborted(signal, this.error);
    if (timeout === 0) return undefined; // a hidden tab would delay a timer
    const start = Date.now();
    let expire = () => {};
    /** @type {Promise<undefined>} */
    const expired = new Promise((resolve) => {
      expire = () => resolve(undefined);
    });
    let timer = setTimeout(expire, timeout);
    const wake = (/** @type {Event} */ { type }) => {
      if (type === "visibilitychange" && globalThis.document?.hidden) return;
      clearTimeout(timer);
      timer = setTimeout(expire, Math.max(0, start + MIN_WAIT_MS - Date.now()));
    };
    signal.addEventListener("abort", expire);
    for (const type of STREAM_WAKE_EVENTS) globalThis.addEventListener?.(type, wake, true);
    const result = await Promise.race([...promises.filter(Boolean), expired]);
    clearTimeout(timer);
    signal.removeEventListener("abort", expire);
    for (const type of STREAM_WAKE_EVENTS) globalThis.removeEventListener?.(type, wake, true);
    throwIfAborted(signal, this.error);
    return result;
  }
}

export function connectionLost() {
  return new TypeError("Failed to fetch"); // libraries recognize a network error by its text
}

/**
 * Returns a signal that follows both. The page's must still abort a native body after the reader has ended.
 *
 * @param {AbortController} controller
 * @param {AbortSignal | null} [signal]
 */
function eitherSignal(controller, signal) {
  if (signal && AbortSignal.any) return AbortSignal.any([signal, controller.signal]);
  signal?.addEventListener("abort", () => controller.abort(signal.reason), { once: true }); // Safari before 17.4
  return controller.signal;
}
