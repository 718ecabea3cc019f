// The page of one WebSocket session: its recorded messages, oldest first.

import { getText } from "../api.js";
import { actions, badge, card, code, empty, heading, link, note, notice, table } from "../components.js";
import { h } from "../dom.js";
import { count, plural, time, timeOfDay, visible } from "../format.js";
import { href, reload } from "../router.js";
import { sessionHref, sessionName } from "./sessions.js";

const pageSize = 100;
const maxPayloadCharacters = 2000;
const usualTypes = new Map([["command", "info"], ["ack", "neutral"], ["event", "good"]]);

export const title = "WebSocket session";

/** The route's ID is the session's key. With the parameter session_id, it is ignored. */
export async function load({ id, parameters: { session_id, user_id, route, host, after } }) {
  let text;
  try {
    text = await getText("websocket/transcript", { session_id, user_id, route, host, key: !session_id && id, after, limit: pageSize });
  } catch (error) {
    if (![400, 403, 404, 409].includes(error.status)) throw error;
    return { error };
  }
  const lines = text.split("\n").slice(0, -1).map(parseLine);
  const end = lines.at(-1);
  if (end?.kind !== "end") throw new Error(end?.error ?? "the response was cut");
  return {
    session: lines[0], end, records: lines.filter((line) => line.kind === "record"),
    missing: lines.reduce((sum, line) => sum + (line.missing ?? 0), 0),
  };
}

/** Keeps the payload, which is the last field, as text. Parsing it would round large numbers. */
function parseLine(line) {
  const field = ',"payload":';
  const at = line.indexOf(field);
  return at < 0 ? JSON.parse(line) : { ...JSON.parse(`${line.slice(0, at)}}`), payload: line.slice(at + field.length, -1) };
}

export const isLive = () => false;

export function view({ session, end, records, missing, error }) {
  const back = link(href("websockets"), "All sessions");
  if (error) return empty("No transcript to show", [`The node responded: ${error.message}. `, back]);
  const newest = session.trimmed + session.records;
  const pageLink = (label, after) =>
    h("a", { class: "button", href: sessionHref(session, `${session.epoch}-${Math.max(after, 0)}`) }, label);
  const first = records.length > 0 ? number(records[0]) : newest + 1;
  const footer = h("div", { class: "heading" }, `${count(records.length)} of ${plural(session.records, "message")}`, actions(
    first > session.trimmed + 1 && [pageLink("Oldest", 0), pageLink("Older", first - 1 - pageSize)],
    end.more && [pageLink("Newer", number(end)), pageLink("Newest", Math.max(newest - pageSize, number(end)))]));
  const unusual = records.filter(isUnusual).length;
  return [
    heading(sessionName(session), [back, ` · Last active ${time(session.updated_at)}`, session.node && ` · On ${session.node}`],
      h("button", { onclick: reload }, "Refresh")),
    missing > 0 && notice("warn", "The start is missing.", `The store has trimmed ${plural(missing, "earlier message")}.`),
    unusual > 0 && notice("warn", `${plural(unusual, "unusual record")} on this page.`, "Such a record can mark lost messages or a lost backend connection."),
    session.records === 0 ? empty("No messages yet", "The session has recorded nothing.") : card({ footer }, table(columns, records, (r) => r.cursor)),
  ];
}

const number = (line) => Number(line.cursor.split("-")[1]);
const isUnusual = (record) => !usualTypes.has(record.type);

function content({ payload, payload_base64: base64, message_id: id, caused_by: cause }) {
  const text = payload ?? (base64 && `base64: ${base64}`);
  const rest = text?.length - maxPayloadCharacters;
  return [
    text && h("code", { class: "payload" }, visible(text.slice(0, maxPayloadCharacters))),
    note(visible([rest > 0 && `${plural(rest, "more character")} in aquifer ws export`, id, cause && `caused by ${cause}`].filter(Boolean).join(" · "))),
  ];
}

const columns = [
  { label: "Number", kind: "short", cell: (r) => h("span", { title: `Cursor ${r.cursor}` }, code(number(r)), !isUnusual(r) && note(`from ${r.direction}`)) },
  { label: "Time", kind: "short", cell: (r) => h("span", { title: time(r.recorded_at) }, note(timeOfDay(r.recorded_at))) },
  { label: "Type", kind: "short", cell: (r) => h("span", { class: isUnusual(r) && "unusual" }, badge(visible(r.type), usualTypes.get(r.type) ?? "warn")) },
  { label: "Message", kind: "wide", cell: content },
];
