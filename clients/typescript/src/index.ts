// A node also serves the WebSocket and replay clients to web pages, so their source is plain JavaScript outside this folder.
export type {
  JobProgress as LiveProgress,
  LiveJob,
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
export { type CallOptions, Client, type ClientOptions, type GroupOptions, type WatchOptions } from "./client.ts";
export { AquiferError, MapError, SkippedNodesError } from "./error.ts";
export type * from "./job.ts";
export type { MapOptions, MapProgress } from "./map.ts";
export { type ResumingFetchOptions, resumingFetch } from "./resuming-fetch.ts";
export type * from "./session-name.ts";
export { verifyWebhook, WebhookVerificationError } from "./webhook.ts";
