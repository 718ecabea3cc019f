// Replaces a page's WebSocket class. The node joins this file with aquifer.mjs, and serves both as /.aquifer/replay.js.

import { closeEvent, HAS_FALLBACK, NativeWebSocket, NoSessionError, protocolList, ResumingWebSocket } from "./aquifer.mjs";
import { SocketBase, StandIn, SUBPROTOCOL, siteUrl } from "./aquifer.mjs";

const excludedPaths = globalThis.document?.currentScript?.dataset?.exclude?.match(/[^\s,]+/g) ?? [];

// Socket.IO 2 and MQTT keep their messages while their socket is closed. With replay, an absence beyond their heartbeat would lose those.
const BETTER_PLAIN = /[?&]EIO=3\b| mqtt/;

// The source of Engine.IO's listener, without spaces and parentheses. Since version 6.6, it only calls a list of functions.
const ENGINE_OFFLINE_LISTENER = /onClose["'`]transportclose|^(function|=>)\{[\w$]+\.forEach(function)?([\w$]+)(=>|\{return)\3[;}]+$/;

/** A ResumingWebSocket where a node provides replay, and otherwise a plain socket. One class serves both, so that a page can extend it. */
class PageSocket extends SocketBase {
  /** @type {ResumingWebSocket | WebSocket} */
  #inner;
  #protocols;
  #mayFallBack = true; // it has not opened, and the page has not closed it

  /**
   * @param {string | URL} url
   * @param {string | Iterable<string>} [protocols]
   */
  constructor(url, protocols = []) {
    super();
    this.#protocols = protocolList(Symbol.iterator in Object(protocols) ? protocols : String(protocols));
    const options = { protocols: this.#protocols, [HAS_FALLBACK]: true };
    this.#inner = wantsReplay(siteUrl(url), this.#protocols) ? new ResumingWebSocket(url, options) : new NativeWebSocket(url, this.#protocols);
    this.#forwardEvents();
  }

  get [Symbol.toStringTag]() { return "WebSocket"; }
  get url() { return this.#inner.url; }
  get readyState() { return this.#inner.readyState; }
  get protocol() { return this.#inner.protocol; }
  get extensions() { return this.#inner.extensions; }
  get bufferedAmount() { return this.#inner.bufferedAmount; }
  get binaryType() { return this.#inner.binaryType; }
  set binaryType(type) { this.#inner.binaryType = type; }

  /** @param {Parameters<WebSocket["send"]>[0]} data */
  send(data) {
    this.#inner.send(data);
  }

  /** @param {[code?: number, reason?: string]} closure */
  close(...closure) {
    this.#inner.close(...closure);
    this.#mayFallBack = false;
  }

  #forwardEvents() {
    this.#inner.onopen = () => {
      this.#mayFallBack = false;
      this.dispatchEvent(new Event("open"));
    };
    this.#inner.onmessage = (/** @type {MessageEvent} */ { data, origin }) => this.dispatchEvent(new MessageEvent("message", { data, origin }));
    this.#inner.onclose = (/** @type {CloseEvent} */ event) => this.dispatchEvent(closeEvent(event));
    this.#inner.onerror = (/** @type {Event & { error?: unknown }} */ { error }) => {
      if (this.#mayFallBack && error instanceof NoSessionError) this.#fallBack(error);
      else this.dispatchEvent(new Event("error"));
    };
  }

  /** @param {Error} cause */
  #fallBack(cause) {
    const { url, binaryType } = this.#inner;
    this.#inner.onclose = null;
    this.#inner = Object.assign(new NativeWebSocket(url, this.#protocols), { binaryType });
    this.#forwardEvents();
    console.warn(`Aquifer: using a plain socket for ${new URL(url).pathname}: ${cause.message}. The script's data-exclude skips this attempt.`);
  }
}

/**
 * @param {URL} url
 * @param {string[]} protocols
 */
function wantsReplay({ host, pathname, search }, protocols) {
  if (BETTER_PLAIN.test([search, ...protocols].join(" "))) return false;
  const excluded = excludedPaths.some((path) => `${pathname}/`.startsWith(path.replace(/\/?$/, "/")));
  return host === location.host && !excluded && !protocols.includes(SUBPROTOCOL); // the page may use the module too
}

// Engine.IO closes its socket at the event "offline", and has no option against that. Only its own listener is skipped, and only
// while its socket has replay. Unlike most code, it calls addEventListener without an object, and with false.
function guardOfflineListener() {
  const own = Object.getOwnPropertyDescriptor(globalThis, "addEventListener")?.value;
  /** @type {(this: unknown, ...args: Parameters<EventTarget["addEventListener"]>) => void} */
  globalThis.addEventListener = function (...args) {
    const [type, listener, options] = args;
    const callsLikeEngine = type === "offline" && this === undefined && options === false && typeof listener === "function";
    if (callsLikeEngine && ENGINE_OFFLINE_LISTENER.test(String(listener).replace(/[\s()]/g, ""))) {
      args[1] = (event) => StandIn.covers("Engine.IO") || listener(event);
    }
    (own ?? EventTarget.prototype.addEventListener).apply(this ?? globalThis, args); // error trackers replace the inherited method later
  };
}

// A page may have the tag twice.
if (!("ResumingWebSocket" in globalThis)) {
  for (const path of excludedPaths) {
    if (!/^\/[^*?]*$/.test(path)) console.error(`Aquifer: data-exclude must list paths such as /live, without patterns, got ${path}`);
  }
  // Wrappers copy the own properties of the class and of its prototype.
  const members = { ...Object.getOwnPropertyDescriptors(SocketBase.prototype), ...Object.getOwnPropertyDescriptors(PageSocket.prototype) };
  Object.defineProperties(PageSocket.prototype, members);
  Object.assign(PageSocket, SocketBase);
  Object.defineProperty(PageSocket, "name", { value: "WebSocket" });
  Object.assign(globalThis, { WebSocket: PageSocket, ResumingWebSocket });
  guardOfflineListener();
}
