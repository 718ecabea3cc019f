// A client for WebSocket sessions through an Aquifer node, for browsers and Node.js. It has no dependencies.
//
// A Session reconnects with jittered backoff, resumes from its cursor, resends unrecorded commands under the same ID
// and drops duplicates. It never skips messages silently: a replay gap ends it with a GapError, and where the node may
// have missed backend messages, the handler gets a message of type "loss".
//
// ResumingWebSocket puts the standard WebSocket interface on a Session, for a site whose route has replay.

const SUBPROTOCOL = "aqueduct.v1";
const TOKEN_PREFIX = "aqueduct.token.";
const START = "0-0";
const MAX_ID_BYTES = 256;
// The node repeats a maybe_executed report only until a pong proves its receipt, so only recent reports can come again.
const MAX_REPORTS = 10_000;
// More messages than a node has on their way to its store.
const MAX_RELAYED = 10_000;
// How long a connection without traffic must last to reset the backoff.
const HEALTHY_AFTER_MS = 10_000;
// The standard WebSocket hides a rejected handshake's response. The client then assumes the node's usual Retry-After.
const HIDDEN_RETRY_AFTER_MS = 1000;
// Bounds the backoff while a node may be waiting for a transcript, so that the client returns soon after it.
const MAX_UNAVAILABLE_DOUBLINGS = 4;

// The node sends a heartbeat every 5 s. These are the limits on its silence.
const SILENCE_MS = { listening: 20_000, unconfirmed: 10_000, afterWake: 7000, afterUpgrade: 3000, away: 6000 };
// Extends those limits. An upload that fills a slow link's queue delays TCP's ACKs, and so the heartbeats.
const UPLOAD_BYTES_PER_SECOND = 8 << 10;
// How long a page that was frozen or busy gets to receive the messages that have arrived meanwhile.
const CATCH_UP_MS = 1000;
// A timer that is this late shows such a pause.
const LATE_TIMER_MS = 100;
const WAKE_EVENTS = ["online", "visibilitychange"];

// How long a ResumingWebSocket retries the node's temporary rejections, and failures of any kind.
const PATIENCE_MS = { rejections: 30_000, failures: 600_000 };
// How long handshakes may fail while a probe reaches the site. A front door that restarts may respond with 404 for a moment.
const REFUSAL_MS = { login: 0, withoutNode: 10_000, withNode: 30_000 };
// How long a new socket waits for a closed one that has not reached the node, and then for its close to reach the backend.
const SUCCESSOR_MS = { limit: 3000, forwarding: 250 };
const PROBE_TIMEOUT_MS = 5000;
const CANCEL_RETRY_MS = 1000;
const JOB_PREFIX = "job:";
const SCRIPT_PATH = "/.aquifer/replay.js";
// A script of the type module is no currentScript.
const SCRIPT_TAG = Object(globalThis.document?.currentScript ?? globalThis.document?.querySelector?.(`script[src*="${SCRIPT_PATH}"]`));
const SITE_FOLDER = siteFolder();
const UNLOAD_EVENTS = ["beforeunload", "pagehide"];
// A longer time between two failures means that the device has slept. Its network then needs a few attempts to return.
const SLEEP_MS = 45_000;
const MIN_ATTEMPTS = 5;
const ABNORMAL_CLOSURE = { code: 1006, reason: "", wasClean: false };
// The node's close code after a site's backend connection has ended.
const CONNECTION_LOST = 4502;
const NEEDS_REPLAY = "its route needs replay: true, or aquifer proxy --replay";
// The private option with which ResumingWebSocket adapts a Session to a site's port.
const AT_SITE = Symbol("at a site");
// The private option of a ResumingWebSocket that the script replaces with a plain socket after a NoSessionError.
const HAS_FALLBACK = Symbol("has a fallback");
// The private option with an array that holds what the page has sent since the last connection ended.
const UNSENT = Symbol("unsent");
// The private method with which a ResumingWebSocket passes a message to a LiveJob.
const UPDATE = Symbol("update");
const SITE_OPTIONS = { maxBackoffMs: 4000, maxPending: Number.MAX_SAFE_INTEGER, maxMessageBytes: 64 << 20 };
// A page may replace the global class with ResumingWebSocket.
const NativeWebSocket = globalThis.WebSocket;
const REACT_NATIVE = globalThis.navigator?.product === "ReactNative";
const NEEDS_CRYPTO = "Aquifer needs crypto.getRandomValues. In React Native, set it to the function of expo-crypto, " +
  "or install and import react-native-get-random-values";

// The libraries whose heartbeats would end an absence. make generate copies this table for the node.
//
// "opening" matches a line with the socket's URL and subprotocol, followed by a line for each of its first two messages. Those
// start with ">" for the page and "<" for the backend. "periodic" means that the page expects pings, and "mutual" that the backend
// does too. With "binary", the pings are binary messages, and written in Base64.
const HEARTBEATS = [
  { "name": "Engine.IO", "opening": "^\\S*[?&]EIO=4\\b", "pingPattern": "^2$", "ping": "2", "pong": "3", "periodic": true },
  {
    "name": "ActionCable",
    "opening": "^\\S* actioncable-v1-(ext-)?json",
    "pingPattern": "^\\{\"type\": ?\"ping\"",
    "ping": "{\"type\":\"ping\"}",
    "periodic": true
  },
  {
    "name": "tRPC",
    "opening": "\\n>PING\\n<PONG$|\\n<PING\\n>PONG$|\\n>\\[?\\{(\"id\":\\d+,)?\"method\":\"(query|mutation|subscription|connectionParams)\"",
    "pingPattern": "^PING$",
    "ping": "PING",
    "pong": "PONG"
  },
  // A ping before the response to its handshake would be an error, so the opening has both messages.
  {
    "name": "SignalR",
    "opening": "\\n>\\{\"protocol\":\"json\",.*\\x1e\\n<|\\n<\\{\\}\\x1e\\n>\\{\"protocol\":\"json\",",
    "pingPattern": "^\\{\"type\":6\\}\\x1e$",
    "ping": "{\"type\":6}\x1e",
    "periodic": true,
    "mutual": true
  },
  {
    "name": "SignalR with MessagePack, and Blazor",
    "opening": "\\n>\\{\"protocol\":\"(messagepack|blazorpack)\",.*\\x1e\\n<",
    "pingPattern": "^ApEG$",
    "ping": "ApEG",
    "periodic": true,
    "mutual": true,
    "binary": true
  }
];
const OPENING = { messages: 2, characters: 100 };
const STAND_IN_MS = {
  firstInterval: 4400, // assumed until pings have arrived; ActionCable and NiceGUI give up after 6 s
  jitter: 250, // of the backend's pings
  ping: 1000, // after a ping was due, and between two substitutes
  pong: 700, // tRPC waits for 1 s
};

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

/** No node has opened a session at a site, so a plain socket may still work. */
class NoSessionError extends Error {}

/** A site has accepted a handshake, but has sent no heartbeat. */
class NoNodeError extends NoSessionError {
  /** @param {string} evidence */
  constructor(evidence) {
    super(`${evidence}: ${NEEDS_REPLAY}`);
  }
}

/** A loss marker has ended the backend connection of a ResumingWebSocket. */
class LossError extends Error {}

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
  return { $binary: toBase64(message) };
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
  if (wrapped && typeof $binary === "string") return fromBase64($binary);
  return wrapped && typeof $text === "string" ? $text : JSON.stringify(payload);
}

/**
 * @typedef {object} Options
 * @property {string | URL} url The node, as a ws, wss, http or https URL. An empty path means /websocket.
 * @property {string} sessionId Names the transcript. Anyone who knows it can replay the session.
 * @property {string} [after] The cursor to resume from. By default everything that the transcript holds is replayed.
 * @property {number} [last] Replays only this many of the newest messages.
 * @property {string} [from] Like after, but if the transcript no longer has that cursor, it replays what it holds.
 * @property {boolean} [inbox] The session has no backend. It only receives what servers and jobs append.
 * @property {boolean} [live] Also gets the messages of the type "job", which show the session's live jobs.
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
 *   10 s, or 60 s until the node's first heartbeat.
 * @property {number} [maxPending] How many commands may be unrecorded before send throws.
 * @property {number} [maxMessageBytes] The largest command. Match the node's AQUIFER_WS_MAX_MESSAGE_BYTES.
 */

/**
 * A message from the node. Its type determines which fields it has.
 *
 * @typedef {object} Message
 * @property {"ack" | "event" | "loss" | "command" | "command_recorded" | "command_relayed" | "status" | "error" | "job"} type
 * @property {string} [message_id]
 * @property {string} [stream_id] The position in the transcript.
 * @property {unknown} [payload]
 * @property {string} [caused_by] The ID of the command that an event responds to.
 * @property {number} [generation] The number of the backend connection. An appended event has none.
 * @property {number} [earlier] In the status replaying, the number of retained records before the replay.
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
 * @property {string} [job_id]
 * @property {string} [idempotent_key] In a connection's first message about a job.
 * @property {JobProgress} [progress]
 * @property {number} [attempt]
 * @property {number} [response_status]
 * @property {string} [text] A part of a job's response.
 * @property {number} [offset] The position of text in bytes. At 0, it replaces all earlier text.
 * @property {boolean} [gone] The job has ended without a final event.
 */

/** @typedef {{ total: number, finished: number, failed: number }} JobProgress finished includes failed. */

/**
 * The part of a WebSocket that a session uses. The standard class and that of the `ws` package both fit.
 *
 * @typedef {{
 *   send(data: string): void,
 *   close(code?: number, reason?: string): void,
 *   readonly protocol?: string,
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
 * @property {boolean} [ready] Commands may be sent.
 * @property {boolean} healthy It has made progress, so the backoff starts over.
 * @property {number} notBefore The earliest next attempt that the node has asked for.
 * @property {string} failure Why the node gave up on the backend.
 * @property {number} silentSince
 * @property {number} wokeAt The time of the last wake event.
 * @property {boolean} [heartbeats] One has arrived. It is false while only a front door's messages have.
 * @property {string} parts The start of a long message.
 * @property {Set<string>} [jobs] The live jobs that it has shown.
 */

/** @typedef {{ message: string, firstSentOn?: Connection, relayed?: boolean }} Command */

/**
 * @typedef {object} SiteState The value of the option AT_SITE.
 * @property {boolean} expendable A connection that seems not to reach a node can be replaced, by a reconnect or a plain socket.
 * @property {() => void} onData Called for each message, part and heartbeat of the node.
 * @property {() => void} [retryNow] Ends the backoff. The Session sets it.
 * @property {boolean} onlyClosing Nothing but a close is left to deliver, which must not keep Node.js running.
 */

export class Session {
  /** @type {Options & typeof DEFAULTS} */
  #options;
  #hasConfirmTimeout; // the caller has set confirmTimeoutMs
  #atSite; // the SiteState, if the session belongs to a ResumingWebSocket
  #url;
  #protocol; // the subprotocol, or a list with the token, because a browser cannot set headers
  /** @type {NonNullable<Options["createSocket"]>} */
  #createSocket;
  #cursor;
  /** @type {Map<string, Command>} */
  #pending = new Map(); // unrecorded commands by ID, oldest first
  /** @type {Set<string | undefined>} */
  #reported = new Set(); // stream IDs already reported as maybe_executed, oldest first
  /** @type {Set<string>} */
  #cancelled = new Set(); // the jobs to cancel, until they end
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
    this.#atSite = /** @type {{ [AT_SITE]?: SiteState }} */ (options)[AT_SITE];
    if (this.#atSite) this.#atSite.retryNow = () => this.#onWake({ type: "online" });
    checkId("sessionId", options.sessionId);
    this.#cursor = options.after ?? START;
    checkStart(options);
    this.#url = endpoint(options.url);
    this.#url.searchParams.set("session_id", options.sessionId);
    this.#url.searchParams.set("on_gap", "message"); // a browser cannot read status 409
    this.#url.searchParams.set("heartbeat", "true"); // nor see pings
    this.#url.searchParams.set("parts", "true"); // nor see the progress of a long message
    if (options.inbox) this.#url.searchParams.set("backend", "none");
    if (options.live) this.#url.searchParams.set("live", "true");
    if (options.allowUnrecorded) this.#url.searchParams.set("on_store_failure", "relay");
    const { process } = /** @type {{ process?: { env?: Record<string, string | undefined> } }} */ (globalThis);
    const token = options.token ?? process?.env?.AQUIFER_TOKEN?.trim();
    const others = [...(token ? [TOKEN_PREFIX + base64url(token)] : []), ...(options.subprotocols ?? [])];
    this.#protocol = others.length > 0 ? [SUBPROTOCOL, ...others] : SUBPROTOCOL;
    this.#createSocket = socketFactory(options, globalThis.WebSocket);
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
    if (this.#connection?.ready) {
      transmit(this.#connection, command);
      if (this.#pending.size === 1) this.#watchSilence(this.#connection);
    }
    return id;
  }

  /**
   * Cancels a live job and the groups that it waits for, with or without a connection. The request is sent on each
   * connection that shows the job. After the error cancel_failed, call it again.
   *
   * @param {string} jobId
   */
  cancel(jobId) {
    checkId("jobId", jobId);
    if (!this.#options.live) throw new TypeError("cancel needs the option live");
    this.#cancelled.add(jobId);
    if (this.#connection?.jobs?.has(jobId)) this.#connection.socket?.send(JSON.stringify({ type: "cancel", job_id: jobId }));
  }

  /** Accepts a replay gap: the next run replays what the transcript still holds, within last or from. Call it between runs. */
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
      const start = startParameter(this.#cursor, this.#options) ?? `after=${START}`;
      const socket = this.#createSocket(`${this.#url.href}&${start}`, this.#protocol);
      connection.socket = socket;
      socket.onopen = guard(() => this.#opened(connection));
      socket.onmessage = guard((/** @type {MessageEvent<string>} */ event) => this.#receiveText(connection, String(event.data)));
      socket.onclose = guard((/** @type {CloseEvent} */ event) => this.#closed(connection, event.code, event.reason));
      // Node.js does not always follow a failed handshake with a close event.
      socket.onerror = guard(() => connection.openedAt || this.#closed(connection, 1006, ""));
      socket.on?.("unexpected-response", guard((_, response) => this.#rejected(connection, response)));
      // A site's first handshake may wait in the route's queue for minutes.
      if (!this.#atSite || this.#cursor !== START) this.#expireIn(connection, this.#options.handshakeTimeoutMs, "no handshake");
    })();
  }

  /**
   * Sends the unconfirmed commands. One that the node could not recognize as a repeat is reported as maybe_executed instead.
   *
   * @param {Connection} connection
   */
  #sendPending(connection) {
    const { run, unrecorded } = connection;
    connection.ready = true;
    for (const [id, command] of this.#pending) {
      if (command.relayed || (unrecorded && (command.firstSentOn ?? connection) !== connection)) {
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
    if (!this.#atSite) this.#sendPending(connection);
    else if (connection.socket?.protocol !== SUBPROTOCOL) throw new NoNodeError(`the site did not select ${SUBPROTOCOL}`);
    connection.silentSince = connection.openedAt;
    this.#watchSilence(connection);
  }

  /**
   * @param {Connection} connection
   * @param {string} text A message, or a part of one after "+", or its last part after "=".
   */
  #receiveText(connection, text) {
    const parse = this.#atSite ? parseKeepingPayload : JSON.parse;
    if (this.#atSite && !connection.heartbeats && !/^\{"type":"(heartbeat|error)"/.test(text)) {
      throw new NoNodeError("the site's first message is not from an Aquifer node");
    }
    this.#atSite?.onData();
    if (text.startsWith("+")) {
      connection.parts += text.slice(1);
    } else if (text.startsWith("=")) {
      this.#receive(connection, parse(connection.parts + text.slice(1)));
      connection.parts = "";
    } else {
      const message = parse(text);
      if (!this.#atSite) this.#trackWaitingRoom(connection, message);
      connection.heartbeats ||= message.type === "heartbeat";
      if (message.type !== "heartbeat") this.#receive(connection, message);
    }
    connection.silentSince = Date.now();
    if (this.#connection === connection) this.#watchSilence(connection);
  }

  /**
   * Holds the commands while a front door keeps the socket waiting, and resends them when a node responds. A node
   * starts with a heartbeat. An earlier status comes from a front door, which may discard what it receives.
   *
   * @param {Connection} connection
   * @param {{ type: string }} message
   */
  #trackWaitingRoom(connection, { type }) {
    if (type === "heartbeat" && !connection.ready) this.#sendPending(connection);
    if (type === "status" && connection.heartbeats === undefined) connection.ready = false;
  }

  /**
   * @param {Connection} connection
   * @param {Message} message
   */
  #receive(connection, message) {
    const { run } = connection;
    if (this.#options.live) this.#trackJobs(connection, message);
    if (["ack", "event", "loss", "command"].includes(message.type)) {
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
    } else if (message.type === "error" && message.reason === "backend_refused" && !this.#atSite) {
      this.#deliver(run, message, () => {
        throw new RefusedError(message.code ?? 0);
      });
    } else if (this.#apply(connection, message)) {
      this.#deliver(run, message);
    }
  }

  /**
   * @param {Connection} connection
   * @param {Message} message
   */
  #trackJobs(connection, message) {
    const { type, job_id: id = "" } = message;
    const ended = endedJob(message);
    connection.jobs ??= new Set();
    if (ended) {
      connection.jobs.delete(ended);
      this.#cancelled.delete(ended);
    } else if (type === "job" && !connection.jobs.has(id)) {
      connection.jobs.add(id);
      if (this.#cancelled.has(id)) this.cancel(id);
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
        if (connection.ready) this.#sendPending(connection); // the node has dropped them
        break;
      case "status connected":
        if (!connection.ready) this.#sendPending(connection); // a site's commands must not pass a loss marker
        break;
      case "command_relayed":
      case "command_recorded":
        connection.healthy = true;
        return this.#pending.delete(message.message_id ?? "");
      case "status replaying":
        if (this.#cursor === START) this.#cursor = message.stream_id ?? START; // where last or from begins
        break;
      case "status replay_complete":
        // With the epoch in the cursor, a later loss shows as a gap even if no event has arrived yet.
        if (message.epoch && !this.#cursor.startsWith(`${message.epoch}-`)) this.#cursor = `${message.epoch}-0`;
        break;
      case "status server_draining":
      case "error handshake_rejected":
      case "error backend_refused":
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
    if (code === 1000 && !connection.failure && !this.#atSite) return this.close();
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
    if (!isTemporary(statusCode)) throw error;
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
   * Sets the timer that ends a silent connection. A front door's waiting room has no heartbeats, and may be silent.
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
    let limit = Math.abs(Date.now() - wokeAt) < CATCH_UP_MS ? SILENCE_MS.afterWake : SILENCE_MS.listening;
    if (this.#atSite?.expendable && !connection.heartbeats) limit = SILENCE_MS.afterUpgrade;
    const left = Math.min(silentSince + limit - Date.now(), unconfirmed ? SILENCE_MS.unconfirmed : limit);
    const delay = Math.max(left, CATCH_UP_MS);
    const dueAt = Date.now() + delay;
    const Silence = this.#atSite && !connection.heartbeats ? NoNodeError : Error;
    const expire = () => this.#retry(connection, new Silence(`no message from the node for ${Date.now() - silentSince} ms`));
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
      const mayRedial = type === "online" && !(this.#atSite && this.#cursor === START); // a site's backend would see two handshakes
      if (connection?.openedAt) {
        connection.wokeAt = Date.now();
        this.#watchSilence(connection);
      } else if (run && (!connection || mayRedial)) {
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
    if (this.#atSite?.onlyClosing) Object(timer).unref?.();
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
    if (code !== undefined) socket?.close(code);
    else if (REACT_NATIVE) socket?.close(1001); // its default is 1000, which would end the session
    else socket?.close();
  }
}

/**
 * @typedef {object} ResumingOptions
 * @property {string} [session] Names the session, so that a reloaded page or another tab gets its history. A name needs a login.
 * @property {boolean} [sent] Also dispatches what the user has sent through other sockets of the session, as events of type "sent".
 * @property {number} [last] Opens with only this many of the history's newest messages. The method earlier gets more.
 * @property {string} [from] Opens with only what follows this cursor of an event, or with all if that cursor is gone.
 * @property {boolean} [live] Dispatches an event of type "job" for each job that is live in the session.
 * @property {boolean} [reconnect] Stays open when the backend connection ends, and continues on a new one.
 * @property {string} [token] Authenticates the client to the node.
 * @property {string | Iterable<string>} [protocols] Replaces the second argument, as with the standard class in Node.js.
 * @property {Options["WebSocket"]} [WebSocket] The constructor to use instead of the global one.
 * @property {Options["createSocket"]} [createSocket] Opens each socket, for example to add headers.
 */

/** @typedef {{ readonly code: number, readonly reason: string, readonly wasClean: boolean }} Closure */
/**
 * lastEventId is "append:" or "job:" and an ID, or "" for a backend's message. cursor is a value for the option from.
 * It is always set, and optional only so that the class fits the type of the standard one.
 *
 * @typedef {MessageEvent & { readonly cursor?: string }} SessionEvent
 */
/**
 * @typedef {{
 *   open: Event, message: SessionEvent, sent: SessionEvent, error: Event, close: Event & Closure,
 *   reconnect: Event, history: Event, job: Event & { readonly job: LiveJob },
 * }} SocketEvents
 */

/**
 * What a page lacks of its session's history.
 *
 * @typedef {object} SessionHistory
 * @property {boolean} earlier The node has earlier messages, which the method earlier gets.
 * @property {boolean} trimmed The oldest messages were dropped to make room.
 * @property {boolean} unavailable The page cannot reach a node, or the node the history. No append arrives.
 * @property {boolean} lost Messages may be missing: a transcript was lost or deleted, or no longer had the cursor.
 */

/**
 * The parameter of a method is compared loosely, so this type fits the declarations of both browsers and Node.js.
 *
 * @template {keyof SocketEvents} Type
 * @typedef {{ handle(event: SocketEvents[Type]): unknown }["handle"]} Listener
 */

/**
 * @typedef {{
 *   addEventListener<Type extends keyof SocketEvents>(type: Type, listener: Listener<Type>, options?: Parameters<EventTarget["addEventListener"]>[2]): void,
 *   removeEventListener<Type extends keyof SocketEvents>(type: Type, listener: Listener<Type>, options?: Parameters<EventTarget["removeEventListener"]>[2]): void,
 * } & EventTarget} SocketTarget
 */

// The module must also load in older releases of React Native, which have no EventTarget.
/** @type {new () => SocketTarget} */
const SocketEventTarget = /** @type {never} */ (globalThis.EventTarget ?? Object);

/** The constants and the event handlers of the standard class. */
class SocketBase extends SocketEventTarget {
  /** @readonly */ static CONNECTING = /** @type {const} */ (0);
  /** @readonly */ static OPEN = /** @type {const} */ (1);
  /** @readonly */ static CLOSING = /** @type {const} */ (2);
  /** @readonly */ static CLOSED = /** @type {const} */ (3);

  get CONNECTING() { return SocketBase.CONNECTING; }
  get OPEN() { return SocketBase.OPEN; }
  get CLOSING() { return SocketBase.CLOSING; }
  get CLOSED() { return SocketBase.CLOSED; }

  /** @type {Listener<"open"> | null} */
  get onopen() { return eventHandler(this, "open"); }
  set onopen(handler) { setEventHandler(this, "open", handler); }
  /** @type {Listener<"message"> | null} */
  get onmessage() { return eventHandler(this, "message"); }
  set onmessage(handler) { setEventHandler(this, "message", handler); }
  /** @type {Listener<"sent"> | null} */
  get onsent() { return eventHandler(this, "sent"); }
  set onsent(handler) { setEventHandler(this, "sent", handler); }
  /** @type {Listener<"error"> | null} */
  get onerror() { return eventHandler(this, "error"); }
  set onerror(handler) { setEventHandler(this, "error", handler); }
  /** @type {Listener<"close"> | null} */
  get onclose() { return eventHandler(this, "close"); }
  set onclose(handler) { setEventHandler(this, "close", handler); }
}

const eventHandlers = new WeakMap(); // the values of each target's on* properties

function eventHandler(/** @type {EventTarget} */ target, /** @type {string} */ type) {
  return eventHandlers.get(target)?.[type] ?? null;
}

function setEventHandler(/** @type {EventTarget} */ target, /** @type {string} */ type, /** @type {unknown} */ value) {
  const handler = typeof value === "function" ? value : null;
  eventHandlers.set(target, { ...eventHandlers.get(target), [type]: handler });
  if (handler) EventTarget.prototype.addEventListener.call(target, type, callEventHandler);
  else EventTarget.prototype.removeEventListener.call(target, type, callEventHandler);
}

/** @this {EventTarget} */
function callEventHandler(/** @type {Event} */ event) {
  eventHandler(this, event.type)?.call(this, event);
}

/**
 * A job that is live in a session. It dispatches the events "progress", "response" and "end".
 */
export class LiveJob extends /** @type {typeof EventTarget} */ (SocketEventTarget) {
  #id;
  #key;
  #cancel;
  /** @type {JobProgress | null} */
  #progress = null;
  /** @type {Response | null} */
  #response = null;
  /** @type {ReadableStreamDefaultController<Uint8Array> | undefined} */
  #body; // of that response, while it is open
  #text = ""; // of that response
  #interrupted = false; // a connection has ended since it began
  #ended = false;

  /**
   * A ResumingWebSocket creates its jobs.
   *
   * @param {Message} first
   * @param {() => void} cancel
   */
  constructor({ job_id = "", idempotent_key = "" }, cancel) {
    super();
    this.#id = job_id;
    this.#key = idempotent_key;
    this.#cancel = cancel;
  }

  get id() { return this.#id; }
  get idempotentKey() { return this.#key; }
  /** The progress of the group that the job waits for, if it has one. */
  get progress() { return this.#progress; }
  /** The target's response from its latest start. A new start replaces it, and its body then fails with an AbortError. */
  get response() { return this.#response; }
  get ended() { return this.#ended; }

  /** @type {((event: Event) => unknown) | null} */
  get onprogress() { return eventHandler(this, "progress"); }
  set onprogress(handler) { setEventHandler(this, "progress", handler); }
  /** @type {((event: Event) => unknown) | null} */
  get onresponse() { return eventHandler(this, "response"); }
  set onresponse(handler) { setEventHandler(this, "response", handler); }
  /** @type {((event: Event) => unknown) | null} */
  get onend() { return eventHandler(this, "end"); }
  set onend(handler) { setEventHandler(this, "end", handler); }

  /** Cancels the job and the groups that it waits for. That also works during a reconnect. */
  cancel() {
    if (!this.#ended) this.#cancel();
  }

  /**
   * @param {Message} message A message about the job, a new connection's status, or the final event with the payload as JSON text.
   */
  [UPDATE](message) {
    const { type, progress, text, offset, response_status: status = 0 } = message;
    if (type === "event") {
      this.#end(JSON.parse(/** @type {string} */ (message.payload)));
    } else if (message.gone) {
      this.#end({});
    } else if (progress) {
      this.#progress = progress;
      this.dispatchEvent(new Event("progress"));
    } else if (text !== undefined) {
      if (!offset) this.#start(status);
      this.#write(text);
    } else {
      this.#interrupted = true;
    }
  }

  /** @param {number} status */
  #start(status) {
    this.#abort("the response has started anew");
    this.#text = "";
    this.#interrupted = false;
    /** @type {ReadableStreamDefaultController<Uint8Array> | undefined} */
    let opened;
    const body = new ReadableStream({
      start: (controller) => {
        this.#body = opened = controller;
      },
      cancel: () => {
        if (this.#body === opened) this.#body = undefined;
      },
    });
    // The constructor rejects other statuses, and a body for these three.
    const init = { status: status >= 200 && status <= 599 ? status : 502 };
    this.#response = new Response([204, 205, 304].includes(status) ? null : body, init);
    this.dispatchEvent(new Event("response"));
  }

  /** @param {string} text */
  #write(text) {
    this.#text += text;
    if (text) this.#body?.enqueue(new TextEncoder().encode(text));
  }

  /** @param {string} reason */
  #abort(reason) {
    this.#body?.error(new DOMException(reason, "AbortError"));
    this.#body = undefined;
  }

  /**
   * Takes from the final event what the page has missed of the response.
   *
   * @param {{ status?: string, response_status?: number, body?: string, body_truncated?: boolean, body_encoding?: string }} outcome
   */
  #end({ status, response_status: code, body = "", body_truncated, body_encoding }) {
    const whole = code && !body_truncated && !body_encoding;
    if (whole) {
      if (this.#response?.status !== code || !body.startsWith(this.#text)) this.#start(code);
      this.#write(body.slice(this.#text.length));
    }
    if (whole || (status === "completed" && !this.#interrupted)) this.#body?.close();
    else this.#abort("the job has ended without the rest of its response");
    this.#ended = true;
    this.dispatchEvent(new Event("end"));
  }
}

/**
 * A WebSocket that survives a lost network. It stands for one connection to the site's backend, and closes like a
 * standard socket when that connection or a message is lost.
 */
export class ResumingWebSocket extends SocketBase {
  /** @type {Set<ResumingWebSocket>} */
  static #closedOffline = new Set(); // until the node has their messages and their close

  #url;
  #named;
  #hasFallback;
  #unsent;
  #session;
  #probe;
  /** @type {SiteState} */
  #site = { expendable: false, onlyClosing: false, onData: () => this.#standIn?.nodeResponded() };
  /** @type {StandIn | undefined} */
  #standIn; // from the first status connected
  /** @type {Socket | undefined} */
  #socket; // the session's latest
  #online = false; // that socket has had the status connected
  #mayUnload = false; // the page has had beforeunload
  /** @type {0 | 1 | 2 | 3} */
  #readyState = this.CONNECTING;
  #protocol = "";
  /** @type {"blob" | "arraybuffer"} */
  #binaryType = REACT_NATIVE ? "arraybuffer" : "blob"; // its Blob cannot be built from bytes
  /** @type {Message[] | null} */
  #backlog = []; // waits for a backend connection's first status connected, and is null after it
  #history;
  /** @type {Map<string, LiveJob>} */
  #jobs = new Map(); // those that have not ended, by ID
  #live; // the option live
  #reconnects; // the option reconnect
  #connectedAt = 0; // when the current backend connection began; 0 before the first
  #shortConnections = 0; // in a row
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #reopenTimer;
  #idPrefix = `${randomId()}-`; // marks this socket's own commands
  #sendCount = 0;
  /** @type {Map<string | undefined, number>} */
  #unconfirmed = new Map(); // the sizes of messages by ID
  #bufferedAmount = 0;
  /** @type {Promise<void> | null} */
  #reading = null; // the last message that waits for a Blob to be read
  /** @type {Closure | null} */
  #closing = null; // the arguments of close
  /** @type {(() => void)[]} */
  #successors = []; // start the sockets that wait for this one's next attempt
  #closeQueued = false; // the page gets its close event, although the node may still lack the close
  #ended = false; // the session is over, although events may still wait
  /** @type {Error | null} */
  #rejection = null; // the current attempt's temporary rejection
  /** @type {{ since: number, rejectedSince?: number, last: number, attempts: number } | null} */
  #outage = null;

  /**
   * @param {string | URL} url The site's own WebSocket URL.
   * @param {string | Iterable<string> | ResumingOptions} [protocols] The subprotocols, or the options if there are none.
   * @param {ResumingOptions} [options]
   */
  constructor(url, protocols, options) {
    super();
    const hasProtocols = typeof protocols === "string" || Symbol.iterator in Object(protocols);
    const all = /** @type {ResumingOptions} */ ({ ...(hasProtocols ? { protocols } : protocols), ...options });
    const { session, sent, token = "" } = all;
    const subprotocols = protocolList(all.protocols ?? []);
    this.#url = siteUrl(url);
    if (session !== undefined) checkId("session", session);
    this.#named = session !== undefined;
    checkNamedOptions(all);
    this.#reconnects = all.reconnect === true;
    this.#live = all.live === true;
    this.#hasFallback = this.#site.expendable = HAS_FALLBACK in all;
    this.#unsent = /** @type {{ [UNSENT]?: unknown[] }} */ (all)[UNSENT];
    this.#probe = all.createSocket ? null : new RefusalProbe(this.#url); // it would lack the caller's headers
    const sessionId = session ?? randomUuid();
    const parameters = [`session_id=${encodeURIComponent(sessionId)}`, "on_gap=message"];
    parameters.push("heartbeat=true", "parts=true", session ? "named=true" : "confirm=true", ...(sent ? ["commands=true"] : []));
    if (session && /^[0-9a-f-]{36}$/i.test(session)) parameters.push(`client_key=${browserKey()}`);
    const create = socketFactory(all, NativeWebSocket ?? globalThis.WebSocket);
    const shared = { ...SITE_OPTIONS, url: this.#url, sessionId, token, subprotocols };
    const onChange = () => queueTask(() => this.#readyState < this.CLOSING && this.dispatchEvent(new Event("history")));
    this.#history = new HistoryTracker(all, onChange, (page) => {
      const address = withParameters(this.#url, [...parameters, ...page]);
      return { ...shared, createSocket: (_, protocol) => create(address, protocol) };
    });
    /** @type {Options["createSocket"]} */
    const createSocket = (_, protocol) => {
      const start = startParameter(this.#session.cursor, this.#history.start);
      const live = [...parameters, "on_loss=close", "on_store_failure=relay", ...(start ? [start] : [])];
      if (this.#live) live.push("live=true");
      this.#socket = create(withParameters(this.#url, live), protocol);
      return this.#socket;
    };
    const onRetry = (/** @type {Error} */ cause) => this.#disconnected(cause);
    const atSite = { [AT_SITE]: this.#site };
    this.#session = new Session({ ...shared, ...atSite, createSocket, onRetry, live: this.#live });
    if (!session) for (const type of UNLOAD_EVENTS) globalThis.addEventListener?.(type, this.#onUnload);
    this.#startAfterPredecessor();
  }

  // An application replaces the socket that it has closed. The backend must get the old one's messages and close first, or that
  // close would remove the new socket from a map such as sockets[user].
  #startAfterPredecessor() {
    const { host, pathname } = this.#url;
    const predecessor = [...ResumingWebSocket.#closedOffline].find((old) => old.#url.host === host && old.#url.pathname === pathname);
    if (!predecessor) return this.#run();
    new Promise((resolve) => {
      predecessor.#successors.push(() => resolve(undefined));
      setTimeout(resolve, SUCCESSOR_MS.limit);
    }).then(this.#run);
    if (!predecessor.#online) predecessor.#site.retryNow?.();
  }

  #run = () => {
    if (!this.#ended) this.#session.run((message) => this.#receive(message)).catch((error) => this.#fail(error));
  };

  get url() { return this.#url.href; }
  /** It stays OPEN during a reconnect. */
  get readyState() { return this.#readyState; }
  get protocol() { return this.#protocol; }
  get extensions() { return ""; }
  /** The bytes passed to send that the node has not confirmed. */
  get bufferedAmount() { return this.#bufferedAmount; }
  get binaryType() { return this.#binaryType; }
  set binaryType(type) { if (type === "blob" || type === "arraybuffer") this.#binaryType = type; }
  get history() { return this.#history.state; }

  /**
   * The property history has changed. That can precede open.
   *
   * @type {Listener<"history"> | null}
   */
  get onhistory() { return eventHandler(this, "history"); }
  set onhistory(handler) { setEventHandler(this, "history", handler); }

  /**
   * With the option reconnect, a new backend connection has replaced the old one. It has none of the old one's state.
   *
   * @type {Listener<"reconnect"> | null}
   */
  get onreconnect() { return eventHandler(this, "reconnect"); }
  set onreconnect(handler) { setEventHandler(this, "reconnect", handler); }

  /**
   * With the option live, a job has become live in the session. It fires once for each job, also across reconnects.
   *
   * @type {Listener<"job"> | null}
   */
  get onjob() { return eventHandler(this, "job"); }
  set onjob(handler) { setEventHandler(this, "job", handler); }

  /**
   * Returns the messages before those that the page has, oldest first, without dispatching them. It returns fewer than
   * count only at the start of the history. After a failure, call it again.
   *
   * @param {number} count
   * @returns {Promise<SessionEvent[]>}
   */
  async earlier(count) {
    checkCount("count", count);
    if (this.#readyState === this.CONNECTING) throw new DOMException("earlier needs an open socket", "InvalidStateError");
    return (await this.#history.earlier(count)).map((message) => this.#event(contentOf(message), message));
  }

  /**
   * Sends a message, also during a reconnect. The backend gets each message once, in order.
   *
   * @param {string | Blob | ArrayBufferLike | ArrayBufferView} data
   */
  send(data) {
    if (this.#readyState === this.CONNECTING) throw new DOMException("send needs an open socket, but it is still connecting", "InvalidStateError");
    if (this.#readyState === this.OPEN && this.#standIn?.absorbsSent(data)) return;
    const { size, payload } = outgoing(data);
    this.#bufferedAmount += size;
    if (!this.#online && this.#readyState === this.OPEN) this.#unsent?.push(data);
    if (this.#readyState !== this.OPEN || this.#ended) return;
    const id = this.#idPrefix + ++this.#sendCount;
    this.#unconfirmed.set(id, size);
    if (!this.#reading && !(payload instanceof Promise)) return this.#submit(payload, id);
    const reading = Promise.all([payload, this.#reading]).then(
      ([read]) => {
        if (this.#reading === reading) this.#reading = null;
        this.#submit(read, id);
      },
      (error) => this.#fail(error),
    );
    this.#reading = reading;
  }

  /**
   * Closes the socket once the node has confirmed all messages. During a reconnect it closes at once, and the backend gets the
   * messages and the close afterwards. A named session continues for its other sockets.
   *
   * @param {number} [code] 1000, or 3000 to 4999.
   * @param {string} [reason] At most 123 bytes.
   */
  close(code, reason = "") {
    const number = code === undefined ? (reason ? 1000 : 1005) : Math.round(code);
    if (code !== undefined && number !== 1000 && !(number >= 3000 && number <= 4999)) {
      throw new DOMException(`code must be 1000 or 3000 to 4999, got ${code}`, "InvalidAccessError");
    }
    if (byteLength(reason) > 123) throw new DOMException(`reason must have at most 123 bytes, got ${byteLength(reason)}`, "SyntaxError");
    if (this.#readyState >= this.CLOSING) return;
    const connecting = this.#readyState === this.CONNECTING;
    this.#readyState = this.CLOSING;
    this.#closing = { code: number, reason: String(reason), wasClean: true };
    if (connecting) this.#leave(new Error("the socket was closed before it opened"));
    else this.#continueClosing();
  }

  // The session lasts until the node has echoed the close frame, because a dead connection may swallow that.
  #continueClosing() {
    if (!this.#closing || this.#ended) return;
    if (!this.#online) {
      ResumingWebSocket.#closedOffline.add(this);
      this.#queueClose(ABNORMAL_CLOSURE);
    }
    if (this.#unconfirmed.size > 0) return;
    if (this.#named) return this.#leave(this.#closing);
    this.#site.onlyClosing = true;
    if (this.#online) this.#sendClose();
    this.#queueClose(this.#closing);
  }

  /**
   * @param {unknown} payload
   * @param {string} id
   */
  #submit(payload, id) {
    try {
      if (!this.#ended) this.#session.send(payload, id);
    } catch (error) {
      this.#log(/** @type {Error} */ (error));
      this.#leave({ code: 1009, reason: "message too big", wasClean: true });
    }
  }

  /**
   * Handles a message of the session. An exception ends the socket.
   *
   * @param {Message} message
   */
  #receive(message) {
    const { type, message_id: id } = message;
    const abandoned = this.#reconnects && message.reason === "maybe_executed"; // the event reconnect reports that
    if (type === "command_recorded" || type === "command_relayed" || abandoned) {
      this.#bufferedAmount -= this.#unconfirmed.get(id) ?? 0;
      this.#unconfirmed.delete(id);
      this.#continueClosing();
    } else if (type === "error" && message.job_id) {
      const job = this.#jobs.get(message.job_id);
      if (message.reason === "cancel_failed") setTimeout(() => job?.cancel(), CANCEL_RETRY_MS);
    } else if (type === "error") {
      this.#receiveError(message);
    } else if (message.state === "connected") {
      this.#connected(message.subprotocol);
    } else if (this.#backlog) {
      this.#backlog.push(message); // its markers belong to earlier connections
    } else {
      if (type !== "status") this.#outage = null;
      this.#queueMessage(message);
      if (type === "loss") throw closeOrLoss(message);
    }
  }

  /** @param {Message} message */
  #receiveError(message) {
    const { reason, code = 0 } = message;
    if (reason !== "handshake_rejected" && reason !== "backend_refused") {
      throw closeOrLoss(message);
    }
    const error = new Error(`${reason} with status ${code}${message.error ? `: ${message.error}` : ""}`);
    if (this.#hasFallback && this.#backlog && reason === "handshake_rejected") throw new NoSessionError(error.message);
    if (!isTemporary(code) || (reason === "backend_refused" && this.#backlog && !this.#persists)) throw error;
    this.#rejection = error;
    if (reason === "handshake_rejected" && code === 503) this.#history.update({ unavailable: true });
  }

  #connected(protocol = "") {
    this.#outage = null;
    this.#online = this.#site.expendable = true;
    this.#probe?.reset();
    this.#unsent?.splice(0);
    // Until this message, the node ends the backend's connection with the socket, because the page may have aborted its handshake.
    if (this.#backlog && !this.#named) this.#socket?.send('{"type":"opened","message_id":"opened"}');
    if (this.#mayUnload) this.#onUnload({ type: "beforeunload" });
    const returns = this.#connectedAt > 0;
    if (this.#backlog) this.#queueOpen(this.#backlog, protocol);
    if (returns) queueTask(() => this.#online && this.#standIn?.reconnected()); // behind the replay
    this.#continueClosing();
  }

  /**
   * @param {Message[]} backlog
   * @param {string} protocol
   */
  #queueOpen(backlog, protocol) {
    this.#backlog = null;
    this.#connectedAt = Date.now();
    this.#standIn ??= new StandIn(`${this.#url.search} ${protocol}`, (content) => this.#dispatchMessage(content));
    queueTask(() => {
      if (this.#readyState >= this.CLOSING) return;
      const type = this.#readyState === this.OPEN ? "reconnect" : "open";
      this.#readyState = this.OPEN;
      this.#protocol = protocol;
      this.dispatchEvent(new Event(type));
    });
    this.#history.begin(backlog.find(({ state }) => state === "replaying"));
    for (const message of backlog) this.#queueMessage(message);
  }

  /** @param {Message} message A status, a message about a job, or an entry with its payload as JSON text. */
  #queueMessage(message) {
    const concernsJobs = message.type === "job" || message.state === "replaying" || endedJob(message);
    if (this.#live && concernsJobs) queueTask(() => this.#updateJobs(message));
    if (message.type === "job" || !this.#history.advance(message)) return;
    if (message.type === "command" && message.message_id?.startsWith(this.#idPrefix)) return;
    const content = contentOf(message);
    const delivered = { ...message, stream_id: this.#history.cursor };
    const fromBackend = message.type === "event" && !isAppended(message);
    queueTask(() => {
      if (!(fromBackend && this.#standIn?.absorbsReceived(content))) this.#dispatchMessage(content, delivered);
    });
  }

  /** @param {Message} message */
  #updateJobs(message) {
    const ended = endedJob(message);
    const id = ended ?? message.job_id;
    const job = this.#jobs.get(id ?? "");
    if (ended) this.#jobs.delete(ended);
    if (id === undefined) {
      for (const each of this.#jobs.values()) each[UPDATE](message);
    } else if (job) {
      job[UPDATE](message);
    } else if (!ended && this.#readyState === this.OPEN) {
      const added = new LiveJob(message, () => this.#session.cancel(id));
      this.#jobs.set(id, added);
      this.dispatchEvent(Object.assign(new Event("job"), { job: added }));
    }
  }

  /**
   * @param {string | Uint8Array} content
   * @param {Message} [message] A substitute for a heartbeat has none.
   */
  #dispatchMessage(content, message = { type: "event" }) {
    if (this.#readyState === this.OPEN) this.dispatchEvent(this.#event(content, message));
  }

  /**
   * @param {string | Uint8Array} content
   * @param {Message} message
   * @returns {SessionEvent}
   */
  #event(content, message) {
    let data = typeof content === "string" ? content : /** @type {ArrayBuffer | Blob} */ (content.buffer);
    if (typeof data !== "string" && this.#binaryType === "blob") data = new Blob([data]);
    const fields = { data, origin: this.#url.origin, lastEventId: (isAppended(message) && message.message_id) || "" };
    const event = /** @type {MessageEvent} */ (messageEvent(message.type === "event" ? "message" : "sent", fields));
    return Object.assign(event, { cursor: message.stream_id ?? START });
  }

  /**
   * Handles the end of a connection, or a failed attempt. An exception ends the socket.
   *
   * @param {Error} cause
   */
  #disconnected(cause) {
    const code = cause instanceof CloseError ? cause.code : 0;
    if (code >= 3000 && code === this.#closing?.code) throw cause; // the echo
    // Resuming from an unrecorded message would skip what was recorded meanwhile.
    if (this.#persists && this.#history.unrecorded && !this.#backlog) throw new LossError(cause.message);
    const mayBeRefusal = this.#outage && (code === 1006 || cause instanceof NoNodeError);
    this.#online = false;
    this.#standIn?.disconnected();
    if (this.#persists && this.#outage && !this.#rejection) this.#history.update({ unavailable: true }); // an attempt has failed
    this.#checkPatience(cause);
    if (mayBeRefusal) this.#probe?.handshakeFailed();
    else this.#probe?.reset();
    for (const start of this.#successors.splice(0)) start();
    this.#continueClosing();
  }

  /**
   * Throws if the session should make no further attempt.
   *
   * @param {Error} cause
   */
  #checkPatience(cause) {
    const reachedSite = cause instanceof CloseError ? cause.code === 1012 || cause.code === 1013 : cause instanceof NoNodeError && !this.#backlog;
    const rejection = this.#rejection ?? (reachedSite ? cause : null);
    this.#rejection = null;
    if (this.#backlog) {
      if (cause instanceof NoNodeError && !this.#connectedAt) throw cause;
      if (!rejection && !this.#persists) {
        // A browser reports a site without replay like an unreachable one.
        throw new NoSessionError(`could not connect (${cause.message}). If the site is up, ${NEEDS_REPLAY}`);
      }
      this.#startOver();
    }
    const now = Date.now();
    this.#outage ??= { since: now, last: now, attempts: 0 };
    const outage = this.#outage;
    outage.attempts = now - outage.last > SLEEP_MS ? 1 : outage.attempts + 1;
    outage.last = now;
    outage.rejectedSince = rejection ? (outage.rejectedSince ?? now) : undefined;
    const expired = now - (outage.rejectedSince ?? now) >= PATIENCE_MS.rejections || now - outage.since >= PATIENCE_MS.failures;
    if (expired && !this.#persists && (this.#backlog || outage.attempts >= MIN_ATTEMPTS)) {
      throw new Error(`gave up after ${Math.round((now - outage.since) / 1000)} s: ${(rejection ?? cause).message}`);
    }
  }

  /** Only a refusal ends the socket. */
  get #persists() { return this.#reconnects && !this.#closing; }

  // The node does not dial the backend for a socket with a cursor.
  #startOver() {
    this.#backlog = [];
    this.#session.rewind();
  }

  /**
   * Reports whether a new backend connection could follow the error. A backend refuses a user with 1008 or a code of its
   * own. It may also close at once with 1000, and the node then withholds the history.
   *
   * @param {Error} error
   */
  #mayReopen(error) {
    if (!(error instanceof CloseError)) return error instanceof LossError || error instanceof GapError;
    const { code } = error;
    if (code === 1000) return !this.#history.unrecorded || Date.now() - this.#connectedAt >= HEALTHY_AFTER_MS;
    return code === CONNECTION_LOST || (code < 3000 && code !== 1008 && code !== 1009);
  }

  #reopen() {
    if (!this.#backlog && Date.now() - this.#connectedAt >= HEALTHY_AFTER_MS) this.#shortConnections = 0;
    this.#online = false;
    this.#standIn?.disconnected();
    this.#startOver();
    const limit = Math.min(DEFAULTS.minBackoffMs * 2 ** this.#shortConnections++, SITE_OPTIONS.maxBackoffMs);
    this.#reopenTimer = setTimeout(this.#run, limit * (1 - Math.random() / 2));
  }

  /**
   * Keeps the node from holding the backend's connection for a page that cannot resume it. The socket stays open for the page's own
   * listeners. Firefox closes it before pagehide, and a page outlives the beforeunload of a download.
   *
   * @param {{ type: string }} event
   */
  #onUnload = ({ type }) => {
    this.#mayUnload = true;
    if (this.#online && !this.#site.onlyClosing) this.#socket?.send(JSON.stringify({ type: "leaving", message_id: type }));
  };

  #sendClose() {
    const { code = 1000, reason = "" } = this.#closing ?? {};
    this.#socket?.close(code === 1005 ? 1000 : code, reason);
  }

  /**
   * Ends the session from this side.
   *
   * @param {Closure | Error} outcome
   */
  #leave(outcome) {
    if (this.#ended) return;
    this.#sendClose();
    this.#end(outcome);
  }

  /** @param {Error} error */
  #fail(error) {
    if (this.#ended) return;
    if (this.#persists && this.#mayReopen(error)) return this.#reopen();
    const fallsBack = this.#hasFallback && this.#backlog && error instanceof NoSessionError;
    if (fallsBack || this.#site.onlyClosing) return this.#end(error);
    if (!(error instanceof CloseError)) return this.#end(this.#log(error));
    if (this.#backlog?.some(hasContent)) this.#queueOpen(this.#backlog, ""); // the backend's last words precede its close
    this.#end({ code: error.code, reason: error.reason, wasClean: true });
  }

  /** @param {Closure | Error} outcome */
  #end(outcome) {
    this.#ended = true;
    clearTimeout(this.#reopenTimer);
    this.#session.close();
    ResumingWebSocket.#closedOffline.delete(this);
    for (const start of this.#successors.splice(0)) setTimeout(start, SUCCESSOR_MS.forwarding);
    for (const type of UNLOAD_EVENTS) globalThis.removeEventListener?.(type, this.#onUnload);
    this.#queueClose(outcome);
  }

  /** @param {Closure | Error} outcome */
  #queueClose(outcome) {
    if (this.#closeQueued) return;
    this.#closeQueued = true;
    if (this.#live) {
      queueTask(() => {
        for (const id of this.#jobs.keys()) this.#updateJobs({ type: "job", job_id: id, gone: true });
      });
    }
    const closure = "wasClean" in outcome ? outcome : ABNORMAL_CLOSURE;
    if (!("wasClean" in outcome)) {
      queueTask(() => {
        this.#readyState = this.CLOSED;
        this.dispatchEvent(Object.assign(new Event("error"), { error: outcome, message: outcome.message }));
      });
    }
    queueTask(() => {
      this.#readyState = this.CLOSED;
      this.#standIn?.stop();
      this.dispatchEvent(closeEvent(closure));
    });
  }

  /** @param {Error} error */
  #log(error) {
    const lost = this.#unconfirmed.size > 0 ? `; unconfirmed messages: ${this.#unconfirmed.size}` : "";
    console.error(`ResumingWebSocket to ${this.#url.origin}${this.#url.pathname} failed: ${error.message}${lost}`); // the query may be secret
    return error;
  }
}

/** Tracks which part of a session's history a page has, across its backend connections, and reads earlier parts. */
class HistoryTracker {
  /** @type {Readonly<SessionHistory>} */
  state = { earlier: false, trimmed: false, unavailable: false, lost: false };
  cursor; // of the last recorded entry that the page has
  unrecorded = false; // the latest socket has had that status
  #last;
  #onChange;
  #pageOptions;
  /** @type {string | undefined} */
  #until; // the page has what follows it; undefined until the first replay
  /** @type {Promise<unknown>} */
  #paging = Promise.resolve(); // the last call of earlier
  /** @type {Set<string> | null} */
  #relayed = null; // a connection's first messages after its store has failed, which may be recorded all the same

  /**
   * @param {ResumingOptions} options
   * @param {() => void} onChange
   * @param {(parameters: string[]) => Options} pageOptions Returns the options of a Session that reads one page.
   */
  constructor({ from, last }, onChange, pageOptions) {
    this.cursor = from ?? START;
    this.#last = last;
    this.#onChange = onChange;
    this.#pageOptions = pageOptions;
  }

  /** Where the replay of a new backend connection begins. */
  get start() {
    return this.cursor === START ? { last: this.#last } : { from: this.cursor };
  }

  /** @param {Message | undefined} replaying The first status of a new backend connection, unless that is unrecorded. */
  begin(replaying) {
    this.unrecorded = !replaying;
    if (!replaying) return;
    const { stream_id: start, oldest, earlier } = replaying;
    const skips = this.cursor !== START && start !== undefined && start !== this.cursor;
    if (skips) this.update({ lost: true });
    if (this.#until === undefined) this.update({ trimmed: Boolean(oldest), earlier: Boolean(earlier) });
    this.#until ??= start ?? START;
    if (start && epochOf(start) !== epochOf(this.cursor)) this.cursor = start;
  }

  /**
   * Notes a status or an entry, and reports whether it is a message that the page lacks.
   *
   * @param {Message} message
   */
  advance(message) {
    const { type, state, reason, stream_id: cursor = START } = message;
    if (state === "unrecorded" && !this.unrecorded) this.#relayed = new Set();
    if (state === "replaying" || state === "unrecorded") {
      this.unrecorded = state === "unrecorded";
      this.update({ unavailable: this.unrecorded });
    }
    if (reason === "transcript_lost") this.update({ lost: true });
    if (type === "status") return false;
    const key = `${message.generation} ${message.message_id}`;
    if (this.unrecorded) {
      if (this.#relayed && this.#relayed.size < MAX_RELAYED) this.#relayed.add(key);
      return hasContent(message);
    }
    if (type === "loss") this.#relayed = null;
    // The node replays everything if a restore has undone the cursor. A node of v0.12.0 always does.
    if (epochOf(cursor) === epochOf(this.cursor) && !isAfter(cursor, this.cursor)) return false;
    // An inbox that was deleted continues in a new epoch, without a marker.
    if (epochOf(cursor) !== epochOf(this.cursor) && !this.cursor.endsWith("-0")) this.update({ lost: true });
    this.cursor = cursor;
    return hasContent(message) && !this.#relayed?.has(key);
  }

  /** @param {number} count */
  earlier(count) {
    const reading = this.#paging.then(() => this.#readEarlier(count));
    this.#paging = reading.catch(() => {});
    return reading;
  }

  /**
   * Reads pages until it has count messages, because a page's size includes its markers. A failure changes nothing.
   *
   * @param {number} count
   */
  async #readEarlier(count) {
    /** @type {Message[]} */
    let found = [];
    let until = this.#until ?? START;
    const changes = /** @type {Partial<SessionHistory>} */ ({ earlier: this.state.earlier });
    while (changes.earlier && found.length < count) {
      const page = await readPage(this.#pageOptions([`until=${until}`, `last=${count - found.length}`]));
      const { stream_id: start, epoch, oldest, earlier } = page.find(({ state }) => state === "replaying") ?? {};
      if (epoch !== epochOf(until) || page.some(({ reason }) => reason === "transcript_lost")) changes.lost = true;
      else if (!start) throw new Error("the node that has the session is too old to send a part of its history");
      if (oldest) changes.trimmed = true;
      changes.earlier = Boolean(earlier) && isAfter(until, start ?? until);
      found = [...page.filter((m) => hasContent(m) && !isAfter(m.stream_id ?? START, until)), ...found];
      until = start ?? until;
    }
    if (this.state.earlier) this.#until = until;
    this.update(changes);
    return found;
  }

  /** @param {Partial<SessionHistory>} changes */
  update(changes) {
    const state = { ...this.state, ...changes };
    if (JSON.stringify(state) === JSON.stringify(this.state)) return;
    this.state = state;
    this.#onChange();
  }
}

/**
 * Returns the statuses and entries of one replay at a site. It makes one attempt.
 *
 * @param {Options} options
 */
async function readPage(options) {
  /** @type {Message[]} */
  const page = [];
  const atSite = { [AT_SITE]: { expendable: false, onlyClosing: false, onData() {} } };
  const onRetry = (/** @type {Error} */ cause) => {
    throw cause;
  };
  const session = new Session({ ...options, ...atSite, onRetry });
  await session.run((message) => {
    if (message.type === "error") throw closeOrLoss(message);
    if (message.state === "replay_complete") session.close();
    else page.push(message);
  });
  return page;
}

/**
 * Answers a library's heartbeat for the backend while the page is away. A connection can die unnoticed, so it also does that if a
 * heartbeat is overdue and the node is silent too. While the node responds, the library notices a dead backend as usual.
 */
class StandIn {
  /** @type {Set<StandIn>} */
  static #active = new Set();

  #opening;
  #openingLeft = OPENING.messages;
  #deliver;
  /** @type {(typeof HEARTBEATS)[number] | undefined} */
  #library;
  #pingPattern = /$^/;
  #reconnecting = false;
  #respondedAt = Date.now(); // the node's last message
  #pingAt = Date.now(); // the last ping, or the end of an absence
  #pingWasReal = false;
  #interval = STAND_IN_MS.firstInterval;
  #pongsOwed = 0; // by the page, for the backend's pings
  #latePongs = 0; // of the backend, for pings that already have a substitute
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;

  /**
   * Reports whether a library has an open socket.
   *
   * @param {string} name
   */
  static covers(name) {
    return [...StandIn.#active].some((standIn) => standIn.#library?.name === name);
  }

  /**
   * @param {string} handshake The first line of the opening.
   * @param {(content: string | Uint8Array) => void} deliver Dispatches a message at once, and so before a timeout of the library that is due too.
   */
  constructor(handshake, deliver) {
    this.#opening = handshake;
    this.#deliver = deliver;
    this.#identify();
  }

  stop() {
    StandIn.#active.delete(this);
    clearTimeout(this.#timer);
    for (const type of [...WAKE_EVENTS, "resume"]) globalThis.removeEventListener?.(type, this.#checkPing, true);
    this.#library = undefined;
    this.#openingLeft = 0;
  }

  nodeResponded() {
    if (!this.#reconnecting && this.#away) this.#checkPing(); // after a sleep, a message may precede the timer
    this.#respondedAt = Date.now();
  }

  disconnected() {
    this.#reconnecting = true;
    this.#checkPing();
  }

  reconnected() {
    // A ping from the replay may still need its pong.
    if (this.#reconnecting && this.#library && (this.#library.periodic || this.#pongsOwed > 0)) this.#deliverPing(this.#library);
    this.#reconnecting = false;
    this.#pingAt = Date.now();
  }

  /**
   * Notes a message of the backend, and reports whether the page must not get it.
   *
   * @param {string | Uint8Array} data
   */
  absorbsReceived(data) {
    this.#extendOpening("<", data);
    if (this.#library?.binary && typeof data !== "string" && data.length < OPENING.characters) data = btoa(String.fromCharCode(...data));
    if (!this.#library || typeof data !== "string") return false;
    if (data === this.#library.pong && this.#latePongs > 0) {
      this.#latePongs--;
      return true;
    }
    if (!this.#pingPattern.test(data)) return false;
    this.#pongsOwed = this.#reconnecting ? 1 : this.#pongsOwed + 1;
    if (this.#reconnecting) return true;
    const gap = Date.now() - this.#pingAt;
    this.#interval = this.#pingWasReal ? gap : Math.max(gap, this.#interval);
    this.#pingAt = Date.now();
    this.#pingWasReal = true;
    this.#checkPing();
    return false;
  }

  /**
   * Notes a message of the page, and reports whether the backend must not get it.
   *
   * @param {unknown} data
   */
  absorbsSent(data) {
    const known = this.#library !== undefined;
    this.#extendOpening(">", data);
    const { ping, pong } = this.#library ?? {};
    if (!known || !pong) return false;
    if (data === ping) return this.#absorbsPing(pong);
    if (data !== pong) return false;
    if (this.#pongsOwed === 0) return true; // it answers a substitute
    this.#pongsOwed--;
    return false;
  }

  get #away() {
    return this.#reconnecting || Date.now() - this.#respondedAt >= SILENCE_MS.away;
  }

  /** @param {string} pong */
  #absorbsPing(pong) {
    if (this.#away) {
      queueTask(() => this.#deliver(pong));
      return true;
    }
    const sentAt = Date.now();
    setTimeout(() => {
      if (this.#respondedAt >= sentAt) return;
      this.#latePongs++;
      this.#deliver(pong);
    }, STAND_IN_MS.pong);
    return false;
  }

  // Delivers a substitute ping if one is needed, and sets the timer for the next time that one could be.
  #checkPing = () => {
    if (!this.#library?.periodic) return;
    const now = Date.now();
    const dueAt = this.#pingAt + this.#interval;
    const overdueAt = this.#respondedAt < dueAt + STAND_IN_MS.jitter ? dueAt + STAND_IN_MS.ping : Number.POSITIVE_INFINITY;
    const wait = this.#reconnecting ? 0 : Math.min(overdueAt, this.#respondedAt + SILENCE_MS.away) - now;
    clearTimeout(this.#timer);
    this.#timer = setTimeout(this.#checkPing, wait > 0 ? wait : STAND_IN_MS.ping);
    if (this.#away) {
      this.#pingAt = now;
      this.#pingWasReal = false;
    }
    if (wait <= 0) this.#deliverPing(this.#library);
  };

  /** @param {(typeof HEARTBEATS)[number]} library */
  #deliverPing({ ping, binary }) {
    this.#deliver(binary ? rawMessage({ $binary: ping }) : ping);
  }

  /**
   * @param {">" | "<"} direction
   * @param {unknown} data
   */
  #extendOpening(direction, data) {
    if (this.#library || this.#openingLeft === 0) return;
    this.#openingLeft--;
    this.#opening += `\n${direction}${typeof data === "string" ? data.slice(0, OPENING.characters).replaceAll("\n", " ") : ""}`;
    this.#identify();
  }

  #identify() {
    this.#library = HEARTBEATS.find(({ opening }) => new RegExp(opening).test(this.#opening));
    if (!this.#library) return;
    this.#pingPattern = new RegExp(this.#library.pingPattern);
    StandIn.#active.add(this);
    for (const type of [...WAKE_EVENTS, "resume"]) globalThis.addEventListener?.(type, this.#checkPing, true);
    this.#checkPing();
  }
}

/**
 * Distinguishes a refusal from a lost network. A browser hides a handshake's response, so a plain request goes to the same URL.
 * Its result counts only if the next handshake fails too, because the network may just have returned.
 */
class RefusalProbe {
  #url;
  /** @type {{ running?: boolean, since?: number, refusal?: Refusal }} */
  #state = {};

  /** @param {URL} url */
  constructor(url) {
    this.#url = new URL(url.href.replace("ws", "http"));
  }

  reset() {
    this.#state = {};
  }

  /** Throws if the site has refused the socket for long enough. */
  handshakeFailed() {
    const state = this.#state;
    const { refusal, since = 0 } = state;
    state.refusal = undefined;
    if (refusal && Date.now() - since >= refusal.patience) throw new Error(refusal.reason);
    if (refusal || state.running) return;
    state.running = true;
    findRefusal(this.#url).then((found) => {
      Object.assign(state, { running: false, refusal: found, since: found && (state.since ?? Date.now()) });
    });
  }
}

/** @typedef {{ reason: string, patience: number }} Refusal */

/**
 * Returns why a site refuses a socket, or undefined if the site seems to be unreachable.
 *
 * @param {URL} url
 * @returns {Promise<Refusal | undefined>}
 */
async function findRefusal(url) {
  // A server for WebSockets may drop a plain request with either method, or reject it with 501.
  const response = (await probe("GET", url)) ?? (await probe("HEAD", url));
  if (!response || (isTemporary(response.status) && response.status !== 501)) return undefined;
  const { status, fromNode } = response;
  if (fromNode) return { reason: "the node is reachable, but the handshake fails", patience: REFUSAL_MS.withNode };
  // Without TLS, a page or a redirect may be a captive portal's, which sends the same for every path.
  if (status < 400 && url.protocol === "http:") {
    const other = await probe("GET", new URL(url.origin + SITE_FOLDER + SCRIPT_PATH));
    if (!other?.fromNode && other?.status !== 404) return undefined;
  }
  const needsLogin = status === 401 || status === 403 || (status >= 300 && status < 400);
  if (needsLogin) return { reason: `the site refuses the reconnect with status ${status}`, patience: REFUSAL_MS.login };
  return { reason: `the site responds with status ${status}: ${NEEDS_REPLAY}`, patience: REFUSAL_MS.withoutNode };
}

/**
 * Makes a request that a route with replay responds to itself. It returns undefined if there is no response.
 *
 * @param {string} method
 * @param {URL} url
 */
async function probe(method, url) {
  const address = withParameters(url, [`probe=${randomId()}`]);
  try {
    const response = await fetch(address, { method, credentials: "include", redirect: "manual", signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) });
    await response.body?.cancel();
    // A service worker's offline page has another URL, and a browser hides a redirect's status.
    if (response.url === address) return { status: response.status || 302, fromNode: response.headers.has("X-Aquifer-Replay") };
  } catch {
    // The network is down, or the site has another origin.
  }
  return undefined;
}

/**
 * Appends the node's parameters as text, because URLSearchParams would encode the site's query again.
 *
 * @param {URL} url
 * @param {string[]} parameters
 */
function withParameters({ href }, parameters) {
  return `${href}${href.includes("?") ? "&" : "?"}aqueduct_${parameters.join("&aqueduct_")}`;
}

/** Returns the path under which a front door serves the site, such as "/app", if the script's own URL shows one. */
function siteFolder() {
  const { origin, pathname } = new URL(SCRIPT_TAG.src || "about:blank");
  return origin === globalThis.location?.origin && pathname.endsWith(SCRIPT_PATH) ? pathname.slice(0, -SCRIPT_PATH.length) : "";
}

/** @param {Closure} closure */
function closeEvent({ code, reason, wasClean }) {
  const fields = { code, reason, wasClean };
  return globalThis.CloseEvent ? new CloseEvent("close", fields) : Object.assign(new Event("close"), fields);
}

/**
 * @param {string} type
 * @param {MessageEventInit} fields
 * @returns {Event}
 */
function messageEvent(type, fields) {
  return globalThis.MessageEvent ? new MessageEvent(type, fields) : Object.assign(new Event(type), fields);
}

/**
 * Converts a loss marker or an error of the node to the exception that ends a ResumingWebSocket.
 *
 * @param {Message} message
 */
function closeOrLoss({ type, reason, code = 1005, error = "" }) {
  if (reason === "backend_closed" && code !== 1006) return new CloseError(code, error);
  return new (type === "loss" ? LossError : Error)(error ? `${reason}: ${error}` : reason);
}

/** @param {Message} message */
function hasContent({ type }) {
  return type === "event" || type === "command";
}

/**
 * Reports whether a server or a job has written a message. A backend can choose any ID, but always has a generation.
 *
 * @param {Message} message
 */
function isAppended({ type, generation }) {
  return type === "event" && generation === undefined;
}

/**
 * Returns the ID of the job that a message ends, if any.
 *
 * @param {Message} message
 */
function endedJob(message) {
  if (message.gone) return message.job_id;
  const { message_id: id = "" } = message;
  return isAppended(message) && id.startsWith(JOB_PREFIX) ? id.slice(JOB_PREFIX.length) : undefined;
}

/** @param {Message} message An event or a command, with its payload as JSON text. */
function contentOf({ payload }) {
  const text = /** @type {string} */ (payload);
  return /^\s*\{\s*"\$(text|binary)"/.test(text) ? rawMessage(JSON.parse(text)) : text;
}

/**
 * Returns the size and the payload of an argument of send. It copies a buffer, which the caller may reuse.
 *
 * @param {unknown} data
 * @returns {{ size: number, payload: object | Promise<object> }}
 */
function outgoing(data) {
  // Unlike instanceof, the tag also identifies an object of another frame.
  const tag = Object.prototype.toString.call(data);
  if (tag === "[object Blob]" || tag === "[object File]") {
    const blob = /** @type {Blob} */ (data);
    return { size: blob.size, payload: Promise.resolve(blob.arrayBuffer()).then((buffer) => rawPayload(new Uint8Array(buffer))) };
  }
  if (tag.endsWith("ArrayBuffer]")) return outgoing(new Uint8Array(/** @type {ArrayBuffer} */ (data)));
  if (ArrayBuffer.isView(data)) {
    return { size: data.byteLength, payload: rawPayload(new Uint8Array(data.buffer, data.byteOffset, data.byteLength)) };
  }
  const text = String(data).replace(/\p{Surrogate}/gu, "\ufffd");
  return { size: byteLength(text), payload: rawPayload(text) };
}

/**
 * Parses a message of the node, but leaves its payload as JSON text. Only the generation can follow the payload.
 *
 * @param {string} text
 * @returns {Message}
 */
function parseKeepingPayload(text) {
  const name = ',"payload":';
  const start = text.indexOf(name);
  if (start < 0) return JSON.parse(text);
  const tail = /,"generation":\d+\}$/.exec(text.slice(-40))?.[0] ?? "}";
  return { ...JSON.parse(text.slice(0, start) + tail), payload: text.slice(start + name.length, -tail.length) };
}

/** @type {(() => void)[]} */
const queuedTasks = [];
/** @type {MessageChannel | undefined} */
let taskChannel;

/**
 * Runs task in a turn of its own, after the promise continuations of earlier tasks. A hidden tab would delay a timer.
 *
 * @param {() => void} task
 */
function queueTask(task) {
  const { setImmediate } = /** @type {{ setImmediate?: (task: () => void) => void }} */ (globalThis);
  if (setImmediate) return setImmediate(task); // a channel would keep Node.js running
  if (!taskChannel) {
    taskChannel = new MessageChannel();
    taskChannel.port1.onmessage = () => queuedTasks.shift()?.();
  }
  queuedTasks.push(task);
  taskChannel.port2.postMessage(null);
}

// Without a login, the node keeps a UUID's session to the browser that has this key, because other users may know that UUID.
function browserKey() {
  const name = "aquifer.client_key";
  try {
    if (!localStorage.getItem(name)) localStorage.setItem(name, randomId());
    return localStorage.getItem(name);
  } catch {
    return ""; // Node.js, or a page that may store nothing
  }
}

/**
 * Resolves a URL as the standard constructor does.
 *
 * @param {string | URL} address
 */
function siteUrl(address) {
  try {
    const { href } = new URL(String(address), globalThis.document?.baseURI ?? globalThis.location?.href);
    const url = new URL(href.replace(/^http/, "ws")); // React Native's URL has no setters
    if (/^wss?:$/.test(url.protocol) && !url.href.includes("#")) return url;
  } catch {
    // The error below covers a malformed URL too.
  }
  throw new DOMException(`url must be a ws, wss, http or https URL without a fragment, got ${address}`, "SyntaxError");
}

/** @param {string | Iterable<string>} protocols */
function protocolList(protocols) {
  const list = typeof protocols === "string" ? [protocols] : Array.from(protocols, String);
  if (new Set(list).size < list.length || !list.every((name) => /^[\w!#$%&'*+.^`|~-]+$/.test(name))) {
    throw new DOMException(`protocols must be distinct HTTP tokens, got ${JSON.stringify(list)}`, "SyntaxError");
  }
  return list;
}

/**
 * @param {Pick<Options, "WebSocket" | "createSocket">} options
 * @param {Options["WebSocket"]} standard The runtime's class.
 * @returns {NonNullable<Options["createSocket"]>}
 */
function socketFactory(options, standard) {
  if (options.createSocket) return options.createSocket;
  const replaced = standard === ResumingWebSocket || standard?.prototype instanceof ResumingWebSocket;
  const Socket = options.WebSocket ?? (replaced ? NativeWebSocket : standard);
  if (!Socket) throw new TypeError("this runtime has no WebSocket: pass a constructor as the option WebSocket");
  return (url, protocol) => new Socket(url, protocol);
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
  const url = new URL(String(address), globalThis.location?.href);
  if (!/^(ws|http)s?:$/.test(url.protocol)) throw new TypeError(`url must be a ws, wss, http or https URL, got ${address}`);
  const href = url.href.replace(/^http/, "ws").replace(/#.*/, ""); // React Native's URL has no setters
  return new URL(href.replace(/^(\w+:\/\/[^/?]+)\/?(?=\?|$)/, "$1/websocket"));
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

/** @param {string} cursor */
function epochOf(cursor) {
  return cursor.split("-")[0];
}

/**
 * Returns the handshake's parameter that says where the replay begins, if it needs one.
 *
 * @param {string} cursor
 * @param {{ last?: number | undefined, from?: string | undefined }} start Applies until there is a cursor.
 */
function startParameter(cursor, { last, from }) {
  if (cursor !== START) return `after=${cursor}`;
  if (from) return `from=${from}`;
  return last ? `last=${last}` : undefined;
}

/** @param {Pick<Options, "after" | "from" | "last">} options */
function checkStart({ after, from, last }) {
  for (const [name, cursor] of Object.entries({ after, from })) {
    if (!/^\d+-\d+$/.test(cursor ?? START)) throw new TypeError(`${name} must be <integer>-<integer>, got ${cursor}`);
  }
  if (last !== undefined) checkCount("last", last);
  if ([after, from, last].filter(Boolean).length > 1) throw new TypeError("only one of after, from and last may be set");
}

/** @param {ResumingOptions} options */
function checkNamedOptions(options) {
  checkStart(options);
  for (const name of /** @type {const} */ (["last", "from", "reconnect", "live"])) {
    if (options[name] && !options.session) throw new TypeError(`${name} needs the option session`);
  }
}

/**
 * @param {string} name
 * @param {number} count
 */
function checkCount(name, count) {
  if (!Number.isSafeInteger(count) || count < 1) throw new RangeError(`${name} must be a positive integer, got ${count}`);
}

/** @param {number} code */
function endsSession(code) {
  return code === 1000 || (code >= 4000 && code <= 4999);
}

/** @param {number} status */
function isTemporary(status) {
  return status === 408 || status === 429 || status >= 500;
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

/** @param {Uint8Array & { toBase64?(): string }} bytes */
function toBase64(bytes) {
  if (bytes.toBase64) return bytes.toBase64(); // newer runtimes have it, and it is ten times as fast
  let binary = "";
  for (let i = 0; i < bytes.length; i += 8192) binary += Reflect.apply(String.fromCharCode, null, bytes.slice(i, i + 8192));
  return btoa(binary);
}

/** @param {string} base64 */
function fromBase64(base64) {
  const newer = /** @type {{ fromBase64?(base64: string): Uint8Array }} */ (Uint8Array);
  if (newer.fromBase64) return newer.fromBase64(base64);
  const binary = atob(base64);
  const bytes = new Uint8Array(binary.length);
  for (let i = 0; i < bytes.length; i++) bytes[i] = binary.charCodeAt(i);
  return bytes;
}

/** @param {string} text */
function byteLength(text) {
  return new TextEncoder().encode(text).length;
}

// crypto.randomUUID is missing from pages without TLS.
function randomId() {
  if (!globalThis.crypto?.getRandomValues) throw new TypeError(NEEDS_CRYPTO); // Math.random is guessable
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

function randomUuid() {
  return randomId().replace(/(.{8})(.{4}).(.{3})(.)(.{3})/, (_, a, b, c, d, e) => `${a}-${b}-4${c}-${"89ab"[Number.parseInt(d, 16) % 4]}${e}-`);
}

// These are for the other files of this folder, and may change in any release.
export { eventHandler, MIN_ATTEMPTS, queueTask, randomId, SLEEP_MS, setEventHandler, WAKE_EVENTS, withParameters };
export { closeEvent, HAS_FALLBACK, HEARTBEATS, NativeWebSocket, NoSessionError, protocolList, SCRIPT_TAG, SITE_FOLDER };
export { messageEvent, REACT_NATIVE, randomUuid, SocketBase, StandIn, SUBPROTOCOL, siteUrl, UNSENT };
