// A node also serves the WebSocket and replay clients to web pages, so their source is plain JavaScript outside this folder.
export type {
  Message,
  Options as SessionOptions,
  ResumingOptions as ResumingWebSocketOptions,
  SessionEvent,
  SessionHistory,
  Socket,
} from "../../../websocket/js/aquifer.mjs";
export {
  CloseError,
  GapError,
  HandshakeError,
  RefusedError,
  ResumingWebSocket,
  rawMessage,
  rawPayload,
  Session,
} from "../../../websocket/js/aquifer.mjs";
export { ReplayEventSource } from "../../../websocket/js/event-source.mjs";
export { type ReplayInit, replayFetch, resumeAnswer } from "../../../websocket/js/replay-fetch.mjs";
export { type CallOptions, Client, type ClientOptions, type WatchOptions } from "./client.js";
export { AquiferError, MapError, SkippedNodesError } from "./error.js";
export type * from "./job.js";
export type { MapOptions, MapProgress } from "./map.js";
export { type ResumingFetchOptions, resumingFetch } from "./resuming-fetch.js";
export type * from "./session-name.js";
export { verifyWebhook, WebhookVerificationError } from "./webhook.js";
