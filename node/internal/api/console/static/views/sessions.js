// The list of sessions on the WebSockets page.

import { get } from "../api.js";
import { actions, card, code, empty, link, muted, note, notice, table } from "../components.js";
import { h } from "../dom.js";
import { ago, count, duration, plural, time, visible } from "../format.js";
import { href } from "../router.js";

const pageSize = 100;
// The node examines a bounded number of keys for each request, so a page may need several requests.
const maxRequests = 10;

export async function loadSessions(cursor) {
  const sessions = new Map(); // Valkey may list a session twice
  const unreachable = new Set();
  try {
    for (let i = 0; i < maxRequests; i++) {
      const page = await get("websocket/sessions", { cursor, limit: pageSize - sessions.size });
      for (const session of page.sessions) sessions.set(rowKey(session), session);
      for (const id of page.unreachable ?? []) unreachable.add(id);
      cursor = page.next_cursor;
      if (!cursor || sessions.size >= pageSize) break;
    }
  } catch (error) {
    if (error.status === 0 || error.status === 401) throw error;
    return { error };
  }
  return { sessions: [...sessions.values()].sort((a, b) => b.updated_at - a.updated_at), cursor, unreachable: [...unreachable], loadedAt: Date.now() };
}

const rowKey = (session) => `${session.key} ${session.epoch}`;

/** Names a session by its ID, or by its key if the store does not have the ID. */
export function sessionName({ key, session_id: id, route, user_id: user }) {
  if (route) return visible(`${id} of ${user} at ${route}`);
  return id ? visible(id) : `Key ${key.slice(0, 12)}…`;
}

/** Returns the cursor before a transcript's first message. It tells the transcripts of one session apart. */
export const startOf = ({ epoch }) => `${epoch}-0`;

/** Links to the messages after a cursor. A user token cannot select a session by its key. */
export function sessionHref(session, after = startOf(session)) {
  const { key, session_id, user_id, route, host } = session;
  return href(`websockets/${key}`, { session_id: user_id && session_id, user_id, route, host, after });
}

export function sessionList({ sessions, cursor, unreachable, loadedAt, error }, parameters, now) {
  if (error?.status === 403) return empty("Sessions are hidden", "Listing sessions and reading their messages needs an admin token.");
  if (error) return empty("The sessions could not be listed", error.message);
  const warning = unreachable.length > 0 &&
    notice("warn", "The list is incomplete.", `These members did not list their sessions: ${unreachable.join(", ")}.`);
  if (sessions.length === 0 && !cursor && !parameters.cursor) {
    return [warning, empty("No sessions", "Open one, and then refresh this list.", "aquifer ws connect --upstream ws://localhost:9000")];
  }
  const pageLink = (label, to) => h("a", { class: "button", href: href("websockets", { cursor: to }) }, label);
  const footer = h("div", { class: "heading" }, plural(sessions.length, "session") + (cursor || parameters.cursor ? " on this page. Other pages may have newer ones." : ""),
    actions(parameters.cursor && pageLink("First page"), cursor && pageLink("More", cursor)));
  const shown = columns(now).filter(({ label }) => label !== "Node" || sessions.some((session) => session.node));
  return [warning, card({ title: "Sessions", aside: muted(`As of ${time(loadedAt)}`), footer }, table(shown, sessions, rowKey))];
}

const columns = (now) => [
  { label: "Session", kind: "wide",
    cell: (s) => h("span", { class: "clip" }, link(sessionHref(s), code(sessionName(s)))) },
  { label: "Node", kind: "short", cell: (s) => s.node },
  { label: "Messages", kind: "number", cell: (s) => [count(s.records), s.trimmed > 0 && note(`${count(s.trimmed)} trimmed`)] },
  { label: "Last active", kind: "number", cell: (s) => h("span", { title: time(s.updated_at) }, ago(now - s.updated_at)) },
  { label: "Expires in", kind: "number", cell: (s) => h("span", { title: time(s.expires_at) }, duration(s.expires_at - now)) },
];
