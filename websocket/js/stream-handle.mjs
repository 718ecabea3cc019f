// The requests at /.aquifer/streams/, which resume and cancel a response that a node keeps.

import { randomId, SITE_FOLDER } from "./aquifer.mjs";
import { hashSecret } from "./secret-hash.mjs";

const nativeFetch = globalThis.fetch;
export const STREAM_HEADER = "x-aqueduct-stream";
// How long a node holds a response for a client that has vanished.
export const HOLD_MS = 300_000;
const CANCEL = { timeoutMs: 5000, afterErrorMs: 1000, afterMissMs: 200, retries: 3, gatewayRetries: 8 };
// The status of a response in which a front proxy reports that it cannot reach a node.
export const GATEWAY_ERROR = -1;
// How long a page may stay in the back/forward cache before its answer is cancelled.
const CACHED_PAGE_SECONDS = 30;
const STORAGE_PREFIX = "aquifer.answer.";

/** @typedef {(url: string, init: never) => Promise<unknown>} Transport A fetch. Expo declares types of its own. */
/** @typedef {RequestInit & { replayTransport?: Transport }} TransportInit */

/**
 * Returns the fetch that sends a request, its resumes and its cancellation.
 *
 * @param {TransportInit} [init]
 */
export function transport(init) {
  return /** @type {typeof fetch} */ (init?.replayTransport ?? nativeFetch);
}

/**
 * What a tab stores of a named request.
 *
 * @typedef {object} StreamState
 * @property {string} id
 * @property {string} url Without the query, which may hold credentials.
 * @property {[current: string, following: string]} secrets Each works once, because a proxy may log it.
 * @property {boolean} needsCookies The node must repeat Set-Cookie.
 * @property {string} [node]
 */

/** The ID and the secrets of one marked request. */
export class StreamHandle {
  static #unconfirmedCancellations = Promise.resolve();

  #name;
  #firstSecret;
  /**
   * The node that had the request before its response. A second node may have it too, if the browser has repeated the request, or if a
   * stopping node has passed it on. That one still expects the first secret, so the checks go only to this one.
   *
   * @type {string | null}
   */
  #pendingAt = null;
  /** @type {Record<string, string>} */
  #login;
  #fetch;

  /**
   * @param {URL} url
   * @param {RequestInit} init
   * @param {string} [name]
   */
  static create({ origin, pathname }, init, name) {
    const secret = randomId();
    /** @type {StreamState} */
    const state = { id: hashSecret(secret), url: origin + pathname, secrets: [secret, randomId()], needsCookies: init.credentials !== "omit" };
    if (name) storeState(name, state);
    return new StreamHandle(state, init, name);
  }

  /**
   * @param {StreamState} state
   * @param {TransportInit} init
   * @param {string} [name]
   */
  constructor(state, init, name) {
    const authorization = new Headers(init.headers).get("authorization");
    this.state = state;
    this.#name = name;
    this.#fetch = transport(init);
    this.#firstSecret = state.secrets[0];
    this.#login = authorization ? { authorization } : {}; // a front proxy may check it
  }

  /** The name under which the tab stores the request, unless a newer request has taken it. */
  get name() {
    return this.#name && loadState(this.#name)?.id === this.state.id ? this.#name : undefined;
  }

  /** @param {Partial<StreamState>} changes */
  update(changes) {
    Object.assign(this.state, changes);
    if (this.name) storeState(this.name, this.state);
  }

  forget() {
    if (this.name) sessionStorage.removeItem(STORAGE_PREFIX + this.name);
  }

  /** @param {Response} response */
  isEchoedBy({ headers }) {
    return headers.get(STREAM_HEADER) === this.state.id;
  }

  /**
   * Returns the status of a node's response to a resume or a cancellation, and otherwise GATEWAY_ERROR or 0.
   *
   * @param {Response} response
   */
  statusOf(response) {
    const trusted = this.isEchoedBy(response) && (response.status !== 200 || response.headers.has(`${STREAM_HEADER}-original`));
    if (trusted) return response.status;
    return response.status >= 502 ? GATEWAY_ERROR : 0;
  }

  /**
   * Reports whether a node keeps the response, and notes which one.
   *
   * @param {Response} response
   */
  noteNode(response) {
    const node = this.isEchoedBy(response) && response.headers.get(`${STREAM_HEADER}-node`);
    if (node) this.update({ node });
    return Boolean(node);
  }

  /**
   * Handles the response on the request's own connection, which may come from a second node.
   *
   * @param {Response} response
   */
  dropEarlierRun({ headers }) {
    const node = headers.get(`${STREAM_HEADER}-node`);
    if (!node || !this.#pendingAt || node === this.#pendingAt) return;
    const init = { headers: this.#login, replayTransport: this.#fetch };
    new StreamHandle({ ...this.state, node: this.#pendingAt }, init).cancel();
    this.#turnToSecondNode();
  }

  /** Reports whether a second node may have the request, and if so prepares to ask for it. */
  #turnToSecondNode() {
    if (this.state.node || !this.#pendingAt) return false;
    this.#pendingAt = null;
    this.update({ secrets: [this.#firstSecret, randomId()] });
    return true;
  }

  /**
   * Asks for the response from an offset on. It returns undefined after a network error.
   *
   * @param {number} offset
   * @param {AbortSignal} signal
   * @returns {Promise<Response | undefined>}
   */
  async resume(offset, signal) {
    const stored = this.name ? loadState(this.name) : null; // another page of the tab may have spent secrets
    const [current, following] = (stored ?? this.state).secrets;
    const url = this.#url("");
    url.searchParams.set("next", hashSecret(following));
    url.searchParams.set("pad", "1"); // Firefox withholds the headers until the body's first byte
    if (!this.state.needsCookies) url.searchParams.set("offset", String(offset));
    const method = globalThis.navigator?.serviceWorker?.controller ? "POST" : "GET"; // a worker may cache every GET
    const response = await this.#send(url, current, { method, signal });
    if (response && [404, 410].includes(this.statusOf(response)) && this.#turnToSecondNode()) return this.resume(offset, signal);
    if (response && [200, 202, 403, 409].includes(this.statusOf(response))) {
      this.update({ secrets: [following, randomId()] });
      this.noteNode(response);
      this.#pendingAt ??= response.headers.get(`${STREAM_HEADER}-pending`);
    }
    return response;
  }

  /** Cancels the request. It retries, because the network may be down, and a cancellation may overtake its request. */
  async cancel() {
    const deadline = Date.now() + HOLD_MS;
    for (let misses = 0; Date.now() < deadline; ) {
      const response = await this.cancelOnce();
      if (!response) {
        await backgroundSleep(CANCEL.afterErrorMs);
        continue;
      }
      const { node } = this.state;
      const status = this.statusOf(response);
      if ([204, 403, 410].includes(status)) {
        if (this.#turnToSecondNode()) await this.cancelOnce();
        return;
      }
      if (misses >= (node && status === GATEWAY_ERROR ? CANCEL.gatewayRetries : CANCEL.retries)) {
        if (node && status <= 0) console.warn(`Aquifer: could not cancel a request: ${SITE_FOLDER}/.aquifer/streams/ responded with status ${response.status}`);
        return;
      }
      await backgroundSleep(CANCEL.afterMissMs * 2 ** misses++);
    }
  }

  /** Cancels a request that may not have left the device. These take turns, because a page can fail hundreds while it is offline. */
  cancelUnconfirmed() {
    // A service worker may send the request again when the network returns, and that run must not be cancelled.
    if (globalThis.navigator?.serviceWorker?.controller) return;
    const deadline = Date.now() + HOLD_MS;
    StreamHandle.#unconfirmedCancellations = StreamHandle.#unconfirmedCancellations.then(async () => {
      while (Date.now() < deadline && !(await this.cancelOnce())) await backgroundSleep(CANCEL.afterErrorMs);
    });
  }

  /** Lets the node cancel the request unless a resume arrives soon. That resume finds its secret spent, and uses the following one. */
  async cancelUnlessResumed() {
    const [current, following] = this.state.secrets;
    const url = this.#url("/cancel");
    url.searchParams.set("delay", String(CACHED_PAGE_SECONDS));
    url.searchParams.set("next", hashSecret(following));
    await this.#send(url, current, { method: "POST", keepalive: true });
  }

  async cancelOnce() {
    const attempt = new AbortController();
    const timer = setTimeout(() => attempt.abort(), CANCEL.timeoutMs);
    const response = await this.#send(this.#url("/cancel"), this.state.secrets.join(), { method: "POST", keepalive: true, signal: attempt.signal });
    await response?.arrayBuffer().catch(() => {}); // frees the connection
    clearTimeout(timer);
    return response;
  }

  /** @param {string} action */
  #url(action) {
    const url = new URL(`${new URL(this.state.url).origin}${SITE_FOLDER}/.aquifer/streams/${this.state.id}${action}`);
    const node = this.state.node ?? this.#pendingAt;
    if (node) url.searchParams.set("node", node);
    return url;
  }

  /**
   * @param {URL} url
   * @param {string} secret
   * @param {RequestInit} init
   */
  async #send({ href }, secret, init) {
    const headers = { ...this.#login, [`${STREAM_HEADER}-secret`]: secret };
    const send = this.#fetch; // a browser's fetch rejects another receiver
    const sending = send(href, { ...init, headers, cache: "no-store", redirect: "manual" });
    const response = await sending.catch(() => undefined);
    if (!response || init.signal?.aborted) return undefined;
    // A service worker's offline response is a cached page with another URL, or one that it has built.
    const built = globalThis.navigator?.serviceWorker?.controller && response.status > 0 && !response.headers.has("date");
    return this.isEchoedBy(response) || (response.url === href && !built) ? response : undefined;
  }
}

/**
 * Waits without keeping Node.js running.
 *
 * @param {number} ms
 */
function backgroundSleep(ms) {
  return new Promise((resolve) => Object(setTimeout(resolve, ms)).unref?.());
}

/**
 * @param {string} name
 * @returns {StreamState | null}
 */
export function loadState(name) {
  try {
    return JSON.parse(sessionStorage.getItem(STORAGE_PREFIX + name) ?? "null");
  } catch {
    return null; // Node.js, or a page that may store nothing
  }
}

/**
 * @param {string} name
 * @param {StreamState} state
 */
function storeState(name, state) {
  try {
    sessionStorage.setItem(STORAGE_PREFIX + name, JSON.stringify(state));
  } catch {
    // The request continues without a name.
  }
}
