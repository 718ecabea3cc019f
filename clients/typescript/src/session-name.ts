/** Names a WebSocket session. */
export interface SessionName {
  /** The session's ID at /websocket, or the name that a site's page uses. */
  session_id: string;
  /** Selects the session of a user. A user token implies its own. */
  user_id?: string | number;
  /** Selects the session of a site. */
  route?: string;
  /** The site's host, if its route serves several. */
  host?: string;
}

/** A message of `appendBatch`, with the name of its session. */
export interface SessionMessage extends SessionName {
  /** A repeat adds nothing. */
  message_id: string;
  /** Any JSON value. */
  payload: unknown;
}

/** The receipt of an append. */
export interface Appended {
  /** The message's cursor. */
  stream_id: string;
  /** The session already had a message with this ID. */
  duplicate?: boolean;
}
