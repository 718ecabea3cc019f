// A client for WebSocket sessions through an Aquifer node, for browsers and Node.js. It has no dependencies.
//
// A Session reconnects with jittered backoff, resumes from its cursor, resends unrecorded commands under the same ID
// and drops duplicates. It never skips messages silently: a replay gap ends it with a GapError, and where the node may
// have missed backend messages, the handler gets a message of type "loss".

const SUBPROTOCOL = "aqueduct.v1";
const TOKEN_PREFIX = "aqueduct.token.";
const START = "0-0";
const MAX_ID_BYTES = 256;
// The node repeats a maybe_executed report only until a pong proves its receipt, so only recent reports can come again.
const MAX_REPORTS = 10_000;
// How long a connection without traffic must last to reset the backoff.
const HEALTHY_AFTER_MS = 10_000;
// The standard WebSocket hides a rejected handshake's response. The client then assumes the node's usual Retry-After.
const HIDDEN_RETRY_AFTER_MS = 1000;
// Bounds the backoff while a node may be waiting for a transcript, so that the client returns soon after it.
const MAX_UNAVAILABLE_DOUBLINGS = 4;

// The node sends a heartbeat every 5 s. These are the limits on its silence.
const SILENCE_MS = { listening: 20_000, unconfirmed: 10_000, afterWake: 7000 };
// Extends those limits. An upload that fills a slow link's queue delays TCP's ACKs, and so the heartbeats.
const UPLOAD_BYTES_PER_SECOND = 8 << 10;
// How long a page that was frozen or busy gets to receive the messages that have arrived meanwhile.
const CATCH_UP_MS = 1000;
// A timer that is this late shows such a pause.
const LATE_TIMER_MS = 100;
const WAKE_EVENTS = ["online", "visibilitychange"];

const DEFAULTS = {
  minBackoffMs: 250,
  maxBackoffMs: 30_000,
  handshakeTimeoutMs: 15_000,
  confirmTimeoutMs: 60_000,
  maxPending: 1024,
  maxMessageBytes: 1 << 20,
};

/** The transcript no longer holds everything after the cursor. */
export class GapError extends Error {
  name = "GapError";
  /**
   * @param {string} after
   * @param {{ oldest?: string, newest?: string }} retained
   */
  constructor(after, { oldest = START, newest = START }) {
    super(`replay gap: cannot resume after ${after}, the transcript ${newest === START ? "is empty" : `holds ${oldest} to ${newest}`}`);
    this.after = after;
    this.oldest = oldest;
    this.newest = newest;
  }
}

/** A connection ended with a close code. 1006 means that it was lost or could not be opened. */
export class CloseError extends Error {
  name = "CloseError";
  /**
   * @param {number} code
   * @param {string} reason
   */
  constructor(code, reason) {
    super(`closed with code ${code}${reason ? `: ${reason}` : ""}`);
    this.code = code;
    this.reason = reason;
  }
}

/** A handshake got an HTTP response other than 101. Only the `ws` package reveals this. */
export class HandshakeError extends Error {
  name = "HandshakeError";
  /** @param {number} status */
  constructor(status) {
    super(`handshake rejected with status ${status}`);
    this.status = status;
  }
}

/** The backend responded to the node's handshake with 401 or 403. Renew the credentials and call run again. */
export class RefusedError extends Error {
  name = "RefusedError";
  /** @param {number} status */
  constructor(status) {
    super(`the backend refused the connection with status ${status}`);
    this.status = status;
  }
}

/**
 * Returns the payload with which a raw backend receives exactly this text or these bytes. JSON needs no conversion.
 *
 * @param {string | Uint8Array} message
 * @returns {{ $text: string } | { $binary: string }}
 */
export function rawPayload(message) {
  if (typeof message === "string") return { $text: message };
  return { $binary: btoa(Array.from(message, (byte) => String.fromCharCode(byte)).join("")) };
}

/**
 * Returns a raw backend's message from an event's payload: bytes for a binary one, and otherwise text. JSON is encoded again.
 *
 * @param {unknown} payload
 * @returns {string | Uint8Array}
 */
export function rawMessage(payload) {
  const { $text, $binary } = /** @type {{ $text?: unknown, $binary?: unknown }} */ (payload ?? {});
  const wrapped = Object.keys(payload ?? {}).length === 1;
  if (wrapped && typeof $binary === "string") return Uint8Array.from(atob($binary), (char) => char.charCodeAt(0));
  return wrapped && typeof $text === "string" ? $text : JSON.stringify(payload);
}

/**
 * @typedef {object} Options
 * @property {string | URL} url The node, as a ws, wss, http or https URL. An empty path means /websocket.
 * @property {string} sessionId Names the transcript. Anyone who knows it can replay the session.
 * @property {string} [after] The cursor to resume from. By default everything that the transcript holds is replayed.
 * @property {string} [token] Authenticates the client to the node. In Node.js, the default is the variable AQUIFER_TOKEN.
 * @property {boolean} [allowUnrecorded] Continues without recording while the node's store is unavailable, if the node allows it.
 * @property {string[]} [subprotocols] Offered to a raw backend. The status connected names its choice.
 * @property {new (url: string, protocol: string | string[]) => Socket} [WebSocket] The constructor to use instead of the global one.
 * @property {(url: string, protocol: string | string[]) => Socket} [createSocket] Opens each socket, for example to add headers.
 * @property {(cause: Error, delayMs: number) => void} [onRetry] Called after a lost connection or a failed handshake.
 * @property {number} [minBackoffMs] Doubles with each failure in a row, up to maxBackoffMs.
 * @property {number} [maxBackoffMs]
 * @property {number} [handshakeTimeoutMs] Bounds one attempt to connect.
 * @property {number} [confirmTimeoutMs] How long a connection may stay silent while a command is unrecorded. The default is
 *   10 s, or 60 s with a node of v0.8.0 or earlier, which sends no heartbeats.
 * @property {number} [maxPending] How many commands may be unrecorded before send throws.
 * @property {number} [maxMessageBytes] The largest command. Match the node's AQUIFER_WS_MAX_MESSAGE_BYTES.
 */

/**
 * A message from the node. Its type determines which fields it has.
 *
 * @typedef {object} Message
 * @property {"ack" | "event" | "loss" | "command_recorded" | "command_relayed" | "status" | "error"} type
 * @property {string} [message_id]
 * @property {string} [stream_id] The position in the transcript.
 * @property {unknown} [payload]
 * @property {string} [caused_by] The ID of the command that an event responds to.
 * @property {number} [generation] The number of the backend connection.
 * @property {string} [state]
 * @property {string} [reason]
 * @property {string} [error]
 * @property {string} [epoch]
 * @property {number} [position]
 * @property {number} [retry_after_ms]
 * @property {string} [oldest]
 * @property {string} [newest]
 * @property {number} [code] The backend's HTTP status in backend_refused, and its close code in a loss marker.
 * @property {string} [subprotocol]
 */

/**
 * The part of a WebSocket that a session uses. The standard class and that of the `ws` package both fit.
 *
 * @typedef {{
 *   send(data: string): void,
 *   close(code?: number): void,
 *   on?(name: "unexpected-response", listener: (request: unknown, response: Rejection) => void): unknown,
 * } & Record<"onopen" | "onmessage" | "onclose" | "onerror", ((event: never) => void) | null>} Socket
 */

/** @typedef {{ statusCode: number, headers: { "retry-after"?: string } }} Rejection */
/** @typedef {{ handler: (message: Message) => unknown, resolve: () => void, reject: (error: unknown) => void, failures: number, notBefore?: number }} Run */

/**
 * @typedef {object} Connection
 * @property {Run} run
 * @property {Socket} [socket]
 * @property {boolean} [unrecorded]
 * @property {number} openedAt
 * @property {boolean} healthy It has made progress, so the backoff starts over.
 * @property {number} notBefore The earliest next attempt that the node has asked for.
 * @property {string} failure Why the node gave up on the backend.
 * @property {number} silentSince
 * @property {number} wokeAt The time of the last wake event.
 * @property {boolean} [heartbeats] Whether the node sends them, which its first message shows.
 * @property {string} parts The start of a long message.
 */

/** @typedef {{ message: string, firstSentOn?: Connection, relayed?: boolean }} Command */

export class Session {
  /** @type {Options & typeof DEFAULTS} */
  #options;
  #hasConfirmTimeout; // the caller has set confirmTimeoutMs
  #url;
  #protocol; // the subprotocol, or a list with the token, because a browser cannot set headers
  /** @type {NonNullable<Options["createSocket"]>} */
  #createSocket;
  #cursor;
  /** @type {Map<string, Command>} */
  #pending = new Map(); // unrecorded commands by ID, oldest first
  /** @type {Set<string | undefined>} */
  #reported = new Set(); // stream IDs already reported as maybe_executed, oldest first
  /** @type {Run | null} */
  #run = null; // the current call of run
  /** @type {Connection | null} */
  #connection = null; // the current attempt
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer; // the one timer: backoff, handshake timeout or limit on silence
  /** @type {(() => void)[]} */
  #tasks = []; // socket events and timeouts that wait for the handler, oldest first
  #busy = false; // a task is running, or the promise of its handler is pending
  /** @type {Promise<void> | null} */
  #handling = null; // settles after the promise of the current task's handler

  /** @param {Options} options */
  constructor(options) {
    this.#options = { ...DEFAULTS, ...options };
    for (const name of /** @type {(keyof typeof DEFAULTS)[]} */ (Object.keys(DEFAULTS))) {
      const value = options[name] ?? DEFAULTS[name];
      this.#options[name] = value;
      if (!Number.isFinite(value) || value <= 0) throw new RangeError(`${name} must be a positive number, got ${value}`);
    }
    this.#hasConfirmTimeout = Boolean(options.confirmTimeoutMs);
    checkId("sessionId", options.sessionId);
    this.#cursor = options.after ?? START;
    if (!/^\d+-\d+$/.test(this.#cursor)) throw new TypeError(`after must be <integer>-<integer>, got ${this.#cursor}`);
    this.#url = endpoint(options.url);
    this.#url.searchParams.set("session_id", options.sessionId);
    this.#url.searchParams.set("on_gap", "message"); // a browser cannot read status 409
    this.#url.searchParams.set("heartbeat", "true"); // nor see pings
    this.#url.searchParams.set("parts", "true"); // nor see the progress of a long message
    if (options.allowUnrecorded) this.#url.searchParams.set("on_store_failure", "relay");
    const { process } = /** @type {{ process?: { env?: Record<string, string | undefined> } }} */ (globalThis);
    const token = options.token ?? process?.env?.AQUIFER_TOKEN?.trim();
    const others = [...(token ? [TOKEN_PREFIX + base64url(token)] : []), ...(options.subprotocols ?? [])];
    this.#protocol = others.length > 0 ? [SUBPROTOCOL, ...others] : SUBPROTOCOL;
    const Socket = options.WebSocket ?? globalThis.WebSocket;
    if (!Socket && !options.createSocket) throw new TypeError("this runtime has no WebSocket: pass a constructor as the option WebSocket");
    this.#createSocket = options.createSocket ?? ((url, protocol) => new Socket(url, protocol));
  }

  /** The position after the last ack, event or loss marker that the handler has processed. Pass it as `after` to resume later. */
  get cursor() {
    return this.#cursor;
  }

  /** The IDs of the commands that the node has not confirmed, oldest first. */
  get pending() {
    return [...this.#pending.keys()];
  }

  /**
   * Connects and calls handler for each message, reconnecting as often as needed. Acks, events and loss markers arrive
   * once each, in order. The cursor advances when the handler returns, or when its promise resolves. Until then, later
   * messages wait in memory, so the handler must not wait for one of them.
   *
   * The result resolves after close, or when the backend ends the session with code 1000. It rejects with a GapError,
   * a CloseError, a HandshakeError, a RefusedError or what the handler throws. After that, run may be called again.
   *
   * @param {(message: Message) => unknown} handler
   * @returns {Promise<void>}
   */
  run(handler) {
    return new Promise((resolve, reject) => {
      if (this.#run) throw new Error("the session is already running");
      this.#run = { handler, resolve, reject, failures: 0 };
      for (const type of WAKE_EVENTS) globalThis.addEventListener?.(type, this.#onWake, true);
      this.#connect(this.#run);
    });
  }

  /**
   * Queues a command, with or without a connection. It is sent again on each new connection until it is recorded.
   *
   * @param {unknown} payload Any value that JSON can represent.
   * @param {string} [id] Must be unique in the session: the node records and forwards each ID once.
   * @returns {string} The ID.
   */
  send(payload, id = randomId()) {
    checkId("id", id);
    const json = JSON.stringify(payload);
    if (json === undefined) throw new TypeError(`payload must be a JSON value, got ${typeof payload}`);
    const message = `{"type":"command","message_id":${JSON.stringify(id)},"payload":${json}}`;
    const { maxMessageBytes, maxPending } = this.#options;
    const size = byteLength(message);
    if (size > maxMessageBytes) throw new RangeError(`a command must have at most ${maxMessageBytes} bytes, got ${size}`);
    if (this.#pending.has(id)) return id;
    if (this.#pending.size >= maxPending) throw new RangeError(`${maxPending} commands are still unrecorded (maxPending)`);
    const command = { message };
    this.#pending.set(id, command);
    if (this.#connection?.openedAt) {
      transmit(this.#connection, command);
      if (this.#pending.size === 1) this.#watchSilence(this.#connection);
    }
    return id;
  }

  /** Accepts a replay gap: the next run replays everything that the transcript still holds. Call it between two runs. */
  rewind() {
    this.#cursor = START;
  }

  /**
   * Ends run once the handler has finished. The node passes the codes 1000 and 4000 to 4999 to the backend. Without a
   * code the backend sees 1001.
   *
   * @param {number} [code]
   */
  close(code) {
    if (code !== undefined && !endsSession(code)) throw new RangeError(`code must be 1000 or 4000 to 4999, got ${code}`);
    const run = this.#finish(code);
    if (run) this.#enqueue(run.resolve);
  }

  /**
   * Runs task after all earlier tasks and their handlers have finished, which is at once unless a handler is asynchronous.
   *
   * @param {() => void} task
   */
  #enqueue(task) {
    this.#tasks.push(task);
    if (!this.#busy) this.#runTasks();
  }

  async #runTasks() {
    this.#busy = true;
    while (this.#tasks.length > 0) {
      try {
        this.#tasks.shift()?.();
      } catch (error) {
        this.#finish()?.reject(error);
      }
      if (this.#handling) await this.#handling;
      this.#handling = null;
    }
    this.#busy = false;
  }

  /**
   * Calls the handler, and then onHandled unless the handler fails.
   *
   * @param {Run} run
   * @param {Message} message
   * @param {() => void} [onHandled]
   */
  #deliver(run, message, onHandled) {
    const { handler } = run;
    const result = /** @type {Partial<PromiseLike<unknown>> | undefined} */ (handler(message));
    if (typeof result?.then !== "function") return onHandled?.();
    this.#handling = Promise.resolve(result)
      .then(() => onHandled?.())
      .catch((error) => {
        if (this.#run === run) this.#finish();
        run.reject(error);
      });
  }

  /** @param {Run} run */
  #connect(run) {
    /** @type {Connection} */
    const connection = { run, openedAt: 0, healthy: false, notBefore: 0, failure: "", silentSince: 0, wokeAt: 0, parts: "" };
    /**
     * Events of an abandoned socket are ignored, and an exception ends the run.
     *
     * @type {<Args extends unknown[]>(listener: (...args: Args) => void) => (...args: Args) => void}
     */
    const guard = (listener) => (...args) => {
      this.#enqueue(() => {
        if (this.#connection === connection) listener(...args);
      });
    };
    this.#connection = connection;
    guard(() => {
      this.#url.searchParams.set("after", this.#cursor);
      const socket = this.#createSocket(this.#url.href, this.#protocol);
      connection.socket = socket;
      socket.onopen = guard(() => this.#opened(connection));
      socket.onmessage = guard((/** @type {MessageEvent<string>} */ event) => this.#receiveText(connection, String(event.data)));
      socket.onclose = guard((/** @type {CloseEvent} */ event) => this.#closed(connection, event.code, event.reason));
      // Node.js does not always follow a failed handshake with a close event.
      socket.onerror = guard(() => connection.openedAt || this.#closed(connection, 1006, ""));
      socket.on?.("unexpected-response", guard((_, response) => this.#rejected(connection, response)));
      this.#expireIn(connection, this.#options.handshakeTimeoutMs, "no handshake");
    })();
  }

  /**
   * Sends the unconfirmed commands. One that the node could not recognize as a repeat is reported as maybe_executed instead.
   *
   * @param {Connection} connection
   */
  #sendPending(connection) {
    const { run, unrecorded } = connection;
    for (const [id, command] of this.#pending) {
      if (command.relayed || (unrecorded && command.firstSentOn !== connection)) {
        this.#enqueue(() => {
          if (this.#run === run && this.#pending.delete(id)) this.#deliver(run, { type: "error", reason: "maybe_executed", message_id: id });
        });
      } else {
        transmit(connection, command);
      }
    }
  }

  /** @param {Connection} connection */
  #opened(connection) {
    connection.openedAt = Date.now();
    this.#sendPending(connection);
    connection.silentSince = connection.openedAt;
    this.#watchSilence(connection);
  }

  /**
   * @param {Connection} connection
   * @param {string} text A message, or a part of one after "+", or its last part after "=".
   */
  #receiveText(connection, text) {
    if (text.startsWith("+")) {
      connection.parts += text.slice(1);
    } else if (text.startsWith("=")) {
      this.#receive(connection, JSON.parse(connection.parts + text.slice(1)));
      connection.parts = "";
    } else {
      const message = JSON.parse(text);
      connection.heartbeats ||= message.type === "heartbeat";
      if (message.type !== "heartbeat") this.#receive(connection, message);
    }
    connection.silentSince = Date.now();
    if (this.#connection === connection) this.#watchSilence(connection);
  }

  /**
   * @param {Connection} connection
   * @param {Message} message
   */
  #receive(connection, message) {
    const { run } = connection;
    if (message.type === "ack" || message.type === "event" || message.type === "loss") {
      const cursor = /** @type {string} */ (message.stream_id); // the handler may change the message
      if (isAfter(cursor, this.#cursor)) {
        this.#deliver(run, message, () => {
          this.#cursor = cursor;
          connection.healthy = true;
        });
      }
    } else if (message.type === "error" && message.reason === "maybe_executed") {
      if (!this.#reported.has(message.stream_id)) {
        this.#deliver(run, message, () => {
          this.#reported.add(message.stream_id);
          if (this.#reported.size > MAX_REPORTS) this.#reported.delete(this.#reported.values().next().value);
        });
      }
    } else if (message.type === "error" && message.reason === "backend_refused") {
      this.#deliver(run, message, () => {
        throw new RefusedError(message.code ?? 0);
      });
    } else if (this.#apply(connection, message)) {
      this.#deliver(run, message);
    }
  }

  /**
   * Updates the state for a message of the node itself, and reports whether the handler should get it.
   *
   * @param {Connection} connection
   * @param {Message} message
   */
  #apply(connection, message) {
    switch (`${message.type} ${(message.type === "status" ? message.state : message.reason) ?? ""}`.trim()) {
      case "status unrecorded":
        this.#cursor = /** @type {string} */ (message.stream_id);
        connection.unrecorded = true;
        this.#sendPending(connection); // the node has dropped them
        break;
      case "command_relayed":
      case "command_recorded":
        connection.healthy = true;
        return this.#pending.delete(message.message_id ?? "");
      case "status replay_complete":
        // With the epoch in the cursor, a later loss shows as a gap even if no event has arrived yet.
        if (message.epoch && !this.#cursor.startsWith(`${message.epoch}-`)) this.#cursor = `${message.epoch}-0`;
        break;
      case "status server_draining":
        connection.notBefore = Date.now() + (message.retry_after_ms ?? 0);
        break;
      case "error replay_gap":
        throw new GapError(this.#cursor, message);
      case "error server_draining":
        return false; // the command stays queued for the next connection
      case "error invalid_message":
        this.#pending.delete(message.message_id ?? "");
        break;
      case "error backend_protocol":
      case "error backend_blocked":
        connection.failure = [message.reason, message.error].filter(Boolean).join(": ");
        break;
    }
    return true;
  }

  /**
   * @param {Connection} connection
   * @param {number} code
   * @param {string} reason
   */
  #closed(connection, code, reason) {
    if (code === 1000 && !connection.failure) return this.close();
    const error = new CloseError(code, connection.failure || reason);
    if (endsSession(code) || code === 1009) throw error;
    if (!connection.openedAt) connection.notBefore = Date.now() + HIDDEN_RETRY_AFTER_MS;
    this.#retry(connection, error, !connection.openedAt);
  }

  /**
   * @param {Connection} connection
   * @param {Rejection} response
   */
  #rejected(connection, { statusCode, headers }) {
    const error = new HandshakeError(statusCode);
    if (statusCode !== 408 && statusCode !== 429 && statusCode < 500) throw error;
    const retryAfter = headers["retry-after"] ?? "";
    connection.notBefore = /^\d+$/.test(retryAfter) ? Date.now() + 1000 * Number(retryAfter) : Date.parse(retryAfter) || 0;
    this.#retry(connection, error, statusCode === 503 && retryAfter !== "");
  }

  /**
   * @param {Connection} connection
   * @param {Error} cause
   * @param {boolean} [unavailable] The handshake got 503 with Retry-After, or its response is hidden.
   */
  #retry({ run, openedAt, healthy, notBefore }, cause, unavailable) {
    this.#disconnect();
    if (healthy || (openedAt && Date.now() - openedAt >= HEALTHY_AFTER_MS)) run.failures = 0;
    if (unavailable) run.failures = Math.min(run.failures, MAX_UNAVAILABLE_DOUBLINGS);
    run.notBefore = notBefore;
    const { minBackoffMs, maxBackoffMs, onRetry } = this.#options;
    const limit = Math.min(minBackoffMs * 2 ** run.failures++, maxBackoffMs);
    const delay = Math.max(notBefore - Date.now(), 0) + limit * (1 - Math.random() / 2);
    this.#setTimer(delay, () => this.#connect(run));
    onRetry?.(cause, delay);
  }

  /**
   * Sets the timer that ends a silent connection. With an older node, an unconfirmed command is the only sign of a dead one.
   *
   * @param {Connection} connection
   */
  #watchSilence(connection) {
    const { heartbeats = true, silentSince, wokeAt } = connection;
    const unconfirmed = this.#pending.size > 0;
    if (unconfirmed && (this.#hasConfirmTimeout || !heartbeats)) {
      return this.#expireIn(connection, this.#options.confirmTimeoutMs, "no response to a command");
    }
    if (!heartbeats) return this.#clearTimer();
    // A message that directly follows a wake event may have arrived before the sleep.
    const limit = Math.abs(Date.now() - wokeAt) < CATCH_UP_MS ? SILENCE_MS.afterWake : SILENCE_MS.listening;
    const left = Math.min(silentSince + limit - Date.now(), unconfirmed ? SILENCE_MS.unconfirmed : limit);
    const delay = Math.max(left, CATCH_UP_MS);
    const dueAt = Date.now() + delay;
    const expire = () => this.#retry(connection, new Error(`no message from the node for ${Date.now() - silentSince} ms`));
    this.#setTimer(delay, () => {
      const bytes = [...this.#pending.values()].reduce((sum, command) => sum + byteLength(command.message), 0);
      const upload = 1000 * Math.floor(bytes / UPLOAD_BYTES_PER_SECOND);
      const catchUp = Date.now() - dueAt > LATE_TIMER_MS ? CATCH_UP_MS : 0;
      const extension = Math.max(Math.min(upload, silentSince + DEFAULTS.confirmTimeoutMs - Date.now()), catchUp);
      if (extension > 0) this.#setTimer(extension, expire);
      else expire();
    });
  }

  /**
   * Checks the connection, or ends the backoff, because the device may have slept or changed networks.
   *
   * @param {{ type: string }} event
   */
  #onWake = ({ type }) => {
    this.#enqueue(() => {
      const run = this.#run;
      const connection = this.#connection;
      if (connection?.openedAt) {
        connection.wokeAt = Date.now();
        this.#watchSilence(connection);
      } else if (run && (!connection || type === "online")) {
        this.#disconnect();
        this.#setTimer(Math.max((run.notBefore ?? 0) - Date.now(), 0), () => this.#connect(run));
      }
    });
  };

  /**
   * @param {Connection} connection
   * @param {number} ms
   * @param {string} what
   */
  #expireIn(connection, ms, what) {
    this.#setTimer(ms, () => this.#retry(connection, new Error(`${what} within ${ms} ms`)));
  }

  /**
   * @param {number} ms
   * @param {() => void} callback
   */
  #setTimer(ms, callback) {
    this.#clearTimer();
    const expire = () => {
      if (this.#timer === timer) callback(); // a message that waited for the handler may have cleared it
    };
    const timer = setTimeout(() => this.#enqueue(expire), Math.min(ms, 2 ** 31 - 1)); // a longer timeout would fire at once
    this.#timer = timer;
  }

  #clearTimer() {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  /**
   * Ends the current run, if any, and returns it for the caller to settle.
   *
   * @param {number} [code]
   */
  #finish(code) {
    const run = this.#run;
    this.#run = null;
    for (const type of WAKE_EVENTS) globalThis.removeEventListener?.(type, this.#onWake, true);
    this.#disconnect(code);
    return run;
  }

  /** @param {number} [code] */
  #disconnect(code) {
    this.#clearTimer();
    const socket = this.#connection?.socket;
    this.#connection = null;
    if (code === undefined) socket?.close();
    else socket?.close(code);
  }
}

/**
 * @param {Connection} connection
 * @param {Command} command
 */
function transmit(connection, command) {
  command.firstSentOn ??= connection;
  command.relayed = connection.unrecorded === true;
  connection.socket?.send(command.relayed ? command.message.replace('"type":"command"', '"type":"relay"') : command.message);
}

/** @param {string | URL} address */
function endpoint(address) {
  const url = new URL(address, globalThis.location?.href);
  if (!/^(ws|http)s?:$/.test(url.protocol)) throw new TypeError(`url must be a ws, wss, http or https URL, got ${address}`);
  url.protocol = url.protocol.replace("http", "ws");
  url.hash = "";
  if (url.pathname === "/") url.pathname = "/websocket";
  return url;
}

/**
 * @param {string} a
 * @param {string} b
 */
function isAfter(a, b) {
  const [epochA = 0n, seqA = 0n] = a.split("-").map(BigInt);
  const [epochB = 0n, seqB = 0n] = b.split("-").map(BigInt);
  return epochA > epochB || (epochA === epochB && seqA > seqB);
}

/** @param {number} code */
function endsSession(code) {
  return code === 1000 || (code >= 4000 && code <= 4999);
}

/**
 * @param {string} name
 * @param {unknown} id
 */
function checkId(name, id) {
  // The node replaces a lone surrogate, so its confirmation would name another ID.
  if (typeof id !== "string" || id === "" || byteLength(id) > MAX_ID_BYTES || /\p{Surrogate}/u.test(id)) {
    throw new TypeError(`${name} must be a well-formed string of 1 to ${MAX_ID_BYTES} bytes, got ${JSON.stringify(id)}`);
  }
}

/** @param {string} ascii */
function base64url(ascii) {
  return btoa(ascii).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

/** @param {string} text */
function byteLength(text) {
  return new TextEncoder().encode(text).length;
}

// crypto.randomUUID is missing from pages without TLS.
function randomId() {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}
