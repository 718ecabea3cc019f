// What the script does for Socket.IO, beyond its heartbeats.

import { StandIn } from "./aquifer.mjs";

// The source of Engine.IO's listener, without spaces and parentheses. Since version 6.6, it only calls a list of functions, and its
// builds for require and for debugging log a line first.
const ENGINE_OFFLINE_LISTENER =
  /onClose["'`]transportclose|closing%dconnectionsbecausethenetworkwaslost|^(function|=>)\{[\w$]+\.forEach(function)?([\w$]+)(=>|\{return)\3[;}]+$/;

// An event without an acknowledgement. Socket.IO reports the others as failed, so the application may repeat them.
const PLAIN_EVENT = /^42(\/[^,]*,)?\[/;
const CARRY_MS = {
  limit: 30_000, // a later socket is no automatic reconnect, and may belong to another login
  connecting: 1000, // for the namespaces, which may connect over HTTP
};

/**
 * Carries events to the next socket if a resume fails. Socket.IO would have kept them itself, had it known of the absence.
 */
export class EventCarrier {
  /** @type {Map<string, { events: string[], until: number }>} */
  static #waiting = new Map(); // by URL, without the parts that change

  /** @type {unknown[]} */
  unsent = []; // see UNSENT in aquifer.mjs
  #key;
  #send;

  /**
   * @param {URL} url
   * @param {(event: string) => void} send
   */
  constructor(url, send) {
    this.#key = url.href.replace(/&(sid|t)=[^&]*/g, "");
    this.#send = send;
  }

  socketClosed() {
    const events = this.unsent.map(String).filter((text) => PLAIN_EVENT.test(text));
    if (events.length > 0) EventCarrier.#waiting.set(this.#key, { events, until: Date.now() + CARRY_MS.limit });
    this.#key = ""; // a pending timer must not send them to the closed socket
  }

  /**
   * Sends the waiting events before the page's first one, or soon after the upgrade or the server's CONNECT.
   *
   * @param {unknown} packet A message in either direction.
   */
  observe(packet) {
    if (typeof packet !== "string" || !EventCarrier.#waiting.has(this.#key)) return;
    if (packet.startsWith("42")) this.#flush();
    else if (/^5$|^40.*"sid"/.test(packet)) setTimeout(() => this.#flush(), CARRY_MS.connecting);
  }

  #flush() {
    const { events = [], until = 0 } = EventCarrier.#waiting.get(this.#key) ?? {};
    EventCarrier.#waiting.delete(this.#key);
    if (Date.now() <= until) for (const event of events) this.#send(event);
  }
}

// Engine.IO closes its socket at the event "offline", and has no option against that. Only its own listener is skipped, and only
// while its socket has replay. Unlike most code, it calls addEventListener without an object, and with false.
export function guardOfflineListener() {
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
