// Replaces a page's WebSocket, fetch and EventSource. A node serves this file, bundled with its imports, as /.aquifer/replay.js.
//
// A site in a folder loads it from there, as /app/.aquifer/replay.js. Its front door may keep or remove the folder.
//
// Limits of its sockets:
//
// - At a listed path that the front door sends past the node, a socket falls back to a plain one. The backend then sees two
//   handshakes, and the first uses up a one-time ticket.
// - Socket.IO's initial HTTP polling has no replay. SignalR's ClientTimeoutInterval must be at least its default of 30 s.
// - If the backend's connection ends while the page is away, tRPC's calls fail. Socket.IO's events go out on the next socket,
//   possibly out of order, if that opens within 30 s and they have neither an acknowledgement nor binary data.
// - A refused handshake can look like a lost network, so that the socket closes only after ten minutes. That happens with another
//   origin, in a page whose connect-src lacks 'self', and at a site without TLS whose front door redirects every path to its login.
// - If the session has a name, or the page closes while offline, the backend learns that it has left only when the hold ends.
// - An open page learns of a deleted chat or a failed store only with the next message or reconnect.

import { closeEvent, HAS_FALLBACK, NativeWebSocket, NoSessionError, protocolList, ResumingWebSocket } from "./aquifer.mjs";
import { SCRIPT_TAG, SocketBase, SUBPROTOCOL, siteUrl, UNSENT } from "./aquifer.mjs";
import { ReplayEventSource } from "./event-source.mjs";
import { replayFetch, resumeAnswer } from "./replay-fetch.mjs";
import { EventCarrier, guardOfflineListener } from "./socket-io.mjs";
import { isCovered, readPaths, reportUnlisted } from "./tag-paths.mjs";

// Socket.IO 2, Phoenix and MQTT keep or cancel their messages while their socket is closed. Replay would hide the absence from them.
const NEEDS_PLAIN_SOCKET = /[?&](EIO=3|vsn=[12]\.0\.0)\b| mqtt/;

/** A ResumingWebSocket where a node provides replay, and otherwise a plain socket. One class serves both, so that a page can extend it. */
class PageSocket extends SocketBase {
  /** @type {ResumingWebSocket | WebSocket} */
  #inner;
  #protocols;
  /** @type {EventCarrier | undefined} */
  #carrier;
  #mayFallBack = true; // it has not opened, and the page has not closed it

  /**
   * @param {string | URL} url
   * @param {string | Iterable<string>} [protocols]
   */
  constructor(url, protocols = []) {
    super();
    this.#protocols = protocolList(Symbol.iterator in Object(protocols) ? protocols : String(protocols));
    const target = siteUrl(url);
    if (target.searchParams.get("EIO") === "4") this.#carrier = new EventCarrier(target, (event) => this.#inner.send(event));
    const options = { protocols: this.#protocols, [HAS_FALLBACK]: true, [UNSENT]: this.#carrier?.unsent };
    this.#inner = wantsReplay(target, this.#protocols) ? new ResumingWebSocket(url, options) : new NativeWebSocket(url, this.#protocols);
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
    this.#carrier?.observe(data);
    this.#inner.send(data);
  }

  /** @param {[code?: number, reason?: string]} closure */
  close(...closure) {
    if (this.readyState === this.OPEN) this.#carrier = undefined; // the socket still delivers its messages itself
    this.#inner.close(...closure);
    this.#mayFallBack = false;
  }

  #forwardEvents() {
    this.#inner.onopen = () => {
      this.#mayFallBack = false;
      this.dispatchEvent(new Event("open"));
    };
    this.#inner.onmessage = (/** @type {MessageEvent} */ { data, origin }) => {
      this.#carrier?.observe(data);
      this.dispatchEvent(new MessageEvent("message", { data, origin }));
    };
    this.#inner.onclose = (/** @type {CloseEvent} */ event) => {
      this.#carrier?.socketClosed();
      this.dispatchEvent(closeEvent(event));
    };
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
function wantsReplay(url, protocols) {
  if (NEEDS_PLAIN_SOCKET.test([url.search, ...protocols].join(" "))) return false;
  if (protocols.includes(SUBPROTOCOL)) return false; // the page uses the module too
  reportUnlisted("socket", url);
  return url.host === location.host && isCovered(url.pathname);
}

// A page may have the tag twice.
if (!("ResumingWebSocket" in globalThis)) {
  readPaths(SCRIPT_TAG.dataset ?? {});
  // Wrappers copy the own properties of the class and of its prototype.
  const members = { ...Object.getOwnPropertyDescriptors(SocketBase.prototype), ...Object.getOwnPropertyDescriptors(PageSocket.prototype) };
  Object.defineProperties(PageSocket.prototype, members);
  Object.assign(PageSocket, SocketBase);
  Object.defineProperty(PageSocket, "name", { value: "WebSocket" });
  Object.defineProperty(ResumingWebSocket, "name", { value: "ResumingWebSocket" }); // the bundler renames it
  Object.assign(globalThis, { WebSocket: PageSocket, ResumingWebSocket });
  Object.defineProperty(ReplayEventSource, "name", { value: "EventSource" });
  Object.assign(globalThis, { fetch: replayFetch, EventSource: ReplayEventSource, resumeAnswer });
  guardOfflineListener();
}
