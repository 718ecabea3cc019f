// The page of one WebSocket session: its recorded messages, oldest first.

import { actionButton, openDialog } from "../actions.js";
import { download, getText, query, remove } from "../api.js";
import { actions, badge, card, code, empty, facts, heading, link, note, notice, table } from "../components.js";
import { h } from "../dom.js";
import { count, plural, time, timeOfDay, visible } from "../format.js";
import { href, navigate, reload } from "../router.js";
import { sessionHref, sessionName, startOf } from "./sessions.js";

const pageSize = 100;
const maxEndLineBytes = 1000;
const maxPayloadCharacters = 2000;
const usualTypes = new Map([["command", "info"], ["ack", "neutral"], ["event", "good"]]);

export const title = "WebSocket session";
export const fixedScope = "A transcript is looked up and deleted in all regions.";

/** The route's ID is the session's key. With the parameter session_id, it is ignored. */
export async function load({ id, parameters: { session_id, user_id, route, host, after } }) {
  const selector = { session_id, user_id, route, host, key: !session_id && id };
  try {
    return { selector, ...(await readPage({ ...selector, after, limit: pageSize })) };
  } catch (error) {
    if (![400, 403, 404, 409].includes(error.status)) throw error;
    return { selector, error };
  }
}

async function readPage(parameters) {
  const lines = (await getText("websocket/transcript", parameters)).split("\n").slice(0, -1).map(parseLine);
  return {
    session: lines[0], end: checkEnd(lines.at(-1)), records: lines.filter((line) => line.kind === "record"),
    missing: lines.reduce((sum, line) => sum + (line.missing ?? 0), 0),
  };
}

/** Throws unless the last line of an export shows that the export is whole. */
function checkEnd(line) {
  if (line?.kind !== "end") throw new Error(line?.error ?? "the response was cut");
  return line;
}

/** Keeps the payload, which is the last field, as text. Parsing it would round large numbers. */
function parseLine(line) {
  const field = ',"payload":';
  const at = line.indexOf(field);
  return at < 0 ? JSON.parse(line) : { ...JSON.parse(`${line.slice(0, at)}}`), payload: line.slice(at + field.length, -1) };
}

export const isLive = () => false;

export function view({ selector, session, end, records, missing, error }, { parameters }) {
  const user = (session ?? selector).user_id;
  const back = [link(href("websockets"), "All sessions"),
    user && [" · ", link(href("user", { user_id: user }), `User ${visible(user)}`)]];
  if (error) {
    const hint = error.status === 404 && selector.session_id && !selector.route &&
      "A chat at a site needs its user and route. ";
    return empty("No transcript to show", [`The node responded: ${error.message}. `, hint, back]);
  }
  // A node of v0.13.0 sends neither previous nor last.
  const pageLink = (label, after) => after && h("a", { class: "button", href: sessionHref(session, after) }, label);
  const isFirst = !parameters.after || parameters.after === startOf(session);
  const footer = h("div", { class: "heading" }, `${count(records.length)} of ${plural(session.records, "message")}`, actions(
    !isFirst && [pageLink("Oldest", startOf(session)), pageLink("Older", end.previous)],
    end.more && [pageLink("Newer", end.cursor), pageLink("Newest", end.last)]));
  const unusual = records.filter(isUnusual).length;
  const whole = { ...selector, after: startOf(session) };
  return [
    heading(sessionName(session), [back, ` · Last active ${time(session.updated_at)}`, session.node && ` · On ${session.node}`],
      h("button", { onclick: reload }, "Refresh"),
      actionButton("Download", () => save(whole, session), { "data-key": "Download" }),
      actionButton("Delete", () => confirmDelete(selector), { class: "danger", "data-key": "Delete" })),
    missing > 0 && notice("warn", "The start is missing.", `The store has trimmed ${plural(missing, "earlier message")}.`),
    unusual > 0 && notice("warn", `${plural(unusual, "unusual record")} on this page.`, "Such a record can mark lost messages or a lost backend connection."),
    session.records === 0 ? empty("No messages yet", "The session has recorded nothing.") : card({ footer }, table(columns, records, (r) => r.cursor)),
  ];
}

function save(parameters, { key, session_id: id }) {
  return download(`websocket/transcript${query(parameters)}`, `${id ?? key}.jsonl`, async (blob) => {
    const last = (await blob.slice(-maxEndLineBytes).text()).match(/\n(\{"kind":.*)\n$/);
    checkEnd(last && parseLine(last[1]));
  });
}

/** Counts the messages anew, because the page is a snapshot. */
async function confirmDelete(selector) {
  const { session } = await readPage({ ...selector, limit: 1 });
  openDialog({
    title: "Delete this transcript?",
    text: "All regions delete its messages for good. A connected client or an unfinished job starts a new " +
      "transcript, and jobs keep their own results.",
    fields: facts([["Session", sessionName(session)], ["Messages", count(session.records)]]),
    submit: "Delete the transcript",
    danger: true,
    action: async () => {
      await remove(`websocket/transcript${query({ key: session.key })}`);
      navigate(session.user_id ? "user" : "websockets", { user_id: session.user_id });
      return `Deleted the transcript of ${sessionName(session)}.`;
    },
  });
}

/** A backend can choose any message ID, but its messages always have a generation. */
function sender({ direction, type, generation, message_id: id = "" }) {
  if (type !== "event" || generation) return direction;
  if (id.startsWith("job:")) return "a job";
  return id.startsWith("append:") ? "a server" : direction;
}

const isUnusual = (record) => !usualTypes.has(record.type);

function content({ payload, payload_base64: base64, message_id: id, caused_by: cause }) {
  const text = payload ?? (base64 && `base64: ${base64}`);
  const rest = text?.length - maxPayloadCharacters;
  return [
    text && h("code", { class: "payload" }, visible(text.slice(0, maxPayloadCharacters))),
    note(visible([rest > 0 && `${plural(rest, "more character")} in the download`,
      id, cause && `caused by ${cause}`].filter(Boolean).join(" · "))),
  ];
}

const columns = [
  { label: "Number", kind: "short", cell: (r) => h("span", { title: `Cursor ${r.cursor}` },
    code(r.number ?? "–"), !isUnusual(r) && note(`from ${sender(r)}`)) },
  { label: "Time", kind: "short", cell: (r) => h("span", { title: time(r.recorded_at) }, note(timeOfDay(r.recorded_at))) },
  { label: "Type", kind: "short", cell: (r) => h("span", { class: isUnusual(r) && "unusual" }, badge(visible(r.type), usualTypes.get(r.type) ?? "warn")) },
  { label: "Message", kind: "wide", cell: content },
];
