// The standard EventSource on top of replayFetch.

import { eventHandler, messageEvent, queueTask, randomId, setEventHandler } from "./aquifer.mjs";
import { EventParser } from "./event-parser.mjs";
import { absoluteUrl, mayMarkUrl } from "./marking.mjs";
import { replayFetch } from "./replay-fetch.mjs";
import { reportUnlisted } from "./tag-paths.mjs";

const NativeEventSource = globalThis.EventSource;
const RECONNECT_MS = { initial: 3000, max: 2 ** 31 - 1 };

/**
 * @typedef {{
 *   addEventListener(type: string, listener: (event: MessageEvent) => unknown, options?: Parameters<EventTarget["addEventListener"]>[2]): void,
 *   removeEventListener(type: string, listener: (event: MessageEvent) => unknown, options?: Parameters<EventTarget["removeEventListener"]>[2]): void,
 * } & EventTarget} SourceTarget
 */

/** @type {new () => SourceTarget} */
const SourceEventTarget = /** @type {never} */ (globalThis.EventTarget ?? Object);

/**
 * An EventSource that survives a lost network without a new request. For a URL that cannot be resumed, the instance is a native one
 * with this prototype, and so has none of the private fields.
 */
export class ReplayEventSource extends SourceEventTarget {
  /** @readonly */ static CONNECTING = /** @type {const} */ (0);
  /** @readonly */ static OPEN = /** @type {const} */ (1);
  /** @readonly */ static CLOSED = /** @type {const} */ (2);

  #state = { url: "", withCredentials: false, readyState: 0, lastEventId: "", retryMs: RECONNECT_MS.initial };
  /** @type {AbortController | undefined} */
  #request;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  #transport;

  /**
   * @param {string | URL} url
   * @param {{ withCredentials?: boolean, replayTransport?: import("./stream-handle.mjs").Transport }} [init]
   */
  constructor(url, init) {
    super();
    try {
      this.#state.url = absoluteUrl(url).href;
    } catch {
      throw new DOMException(`url must be a valid URL, got ${url}`, "SyntaxError");
    }
    if (NativeEventSource && !mayMarkUrl(new URL(this.#state.url))) {
      reportUnlisted("stream", new URL(this.#state.url));
      // biome-ignore lint/correctness/noConstructorReturn: only this gives a subclass a native instance
      return /** @type {never} */ (Reflect.construct(NativeEventSource, [url, init], new.target));
    }
    this.#state.withCredentials = Boolean(init?.withCredentials);
    this.#transport = init?.replayTransport;
    randomId(); // throws without secure random numbers, which #connect would take for a network error
    this.#connect();
  }

  get [Symbol.toStringTag]() { return "EventSource"; }
  get CONNECTING() { return ReplayEventSource.CONNECTING; }
  get OPEN() { return ReplayEventSource.OPEN; }
  get CLOSED() { return ReplayEventSource.CLOSED; }

  /** @type {string} */
  get url() { return #state in this ? this.#state.url : Reflect.get(NativeEventSource.prototype, "url", this); }
  /** @type {boolean} */
  get withCredentials() { return #state in this ? this.#state.withCredentials : Reflect.get(NativeEventSource.prototype, "withCredentials", this); }
  /** @type {number} */
  get readyState() { return #state in this ? this.#state.readyState : Reflect.get(NativeEventSource.prototype, "readyState", this); }

  /** @type {import("./aquifer.mjs").Listener<"open"> | null} */
  get onopen() { return eventHandler(this, "open"); }
  set onopen(handler) { setEventHandler(this, "open", handler); }
  /** @type {import("./aquifer.mjs").Listener<"message"> | null} */
  get onmessage() { return eventHandler(this, "message"); }
  set onmessage(handler) { setEventHandler(this, "message", handler); }
  /** @type {import("./aquifer.mjs").Listener<"error"> | null} */
  get onerror() { return eventHandler(this, "error"); }
  set onerror(handler) { setEventHandler(this, "error", handler); }

  /** @returns {void} */
  close() {
    if (!(#state in this)) return NativeEventSource.prototype.close.call(this);
    this.#state.readyState = this.CLOSED;
    this.#request?.abort();
    clearTimeout(this.#timer);
  }

  async #connect() {
    this.#request = new AbortController();
    const reconnects = await this.#receive(this.#request.signal).catch(() => true);
    this.#request.abort();
    await this.#dispatch(new Event("error"), reconnects ? this.CONNECTING : this.CLOSED);
    if (this.#state.readyState === this.CLOSED) return;
    this.#timer = setTimeout(() => this.#connect(), Math.min(this.#state.retryMs, RECONNECT_MS.max));
  }

  /**
   * Dispatches the events of one response, and reports whether it was an event stream.
   *
   * @param {AbortSignal} signal
   */
  async #receive(signal) {
    const { url, withCredentials, lastEventId } = this.#state;
    const headers = new Headers({ Accept: "text/event-stream" });
    if (lastEventId) headers.set("Last-Event-ID", String.fromCharCode(...new TextEncoder().encode(lastEventId)));
    const credentials = withCredentials ? "include" : "same-origin";
    const replayTransport = this.#transport;
    const response = await replayFetch(url, { headers, signal, cache: "no-store", credentials, replayTransport });
    const isEventStream = /(^|,\s*)text\/event-stream\s*(;|$)/i.test(response.headers.get("content-type") ?? "");
    if (response.status !== 200 || !isEventStream || !response.body) return false;

    const { origin } = new URL(response.url || url);
    const parser = new EventParser(this.#state);
    const body = response.body.getReader();
    this.#dispatch(new Event("open"), this.OPEN);
    for (let read = await body.read(); !read.done; read = await body.read()) {
      const parsed = parser.parse(read.value);
      const events = Array.from(parsed, ({ type, ...fields }) => messageEvent(type, { ...fields, origin }));
      await Promise.all(events.map((event) => this.#dispatch(event, this.OPEN)));
    }
    return true;
  }

  /**
   * Changes the state and dispatches the event in a task of its own, unless the source has closed by then.
   *
   * @param {Event} event
   * @param {number} readyState
   */
  async #dispatch(event, readyState) {
    await new Promise((resolve) => queueTask(() => resolve(undefined)));
    if (this.#state.readyState === this.CLOSED) return;
    this.#state.readyState = readyState;
    super.dispatchEvent(event);
  }
}
