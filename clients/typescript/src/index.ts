// The WebSocket client is also copied into web pages as a single file, so its source is plain JavaScript outside this folder.
export type {
  Message,
  Options as SessionOptions,
  ResumingOptions as ResumingWebSocketOptions,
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
export { type CallOptions, Client, type ClientOptions, type WatchOptions } from "./client.js";
export { AquiferError, SkippedNodesError } from "./error.js";
export type * from "./job.js";
export { type ResumingFetchOptions, resumingFetch } from "./resuming-fetch.js";
export { verifyWebhook, WebhookVerificationError } from "./webhook.js";
