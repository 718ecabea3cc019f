// The batches page: each batch with its progress, newest first.

import { actionButton, openDialog } from "../actions.js";
import { apiURL, download, get, post, remove } from "../api.js";
import { actions, badge, card, choice, code, empty, field, filters, heading, link, meter, muted, note, notice, table } from "../components.js";
import { h } from "../dom.js";
import { ago, compact, count, duration, plural, shellWord, time, visible } from "../format.js";
import { href } from "../router.js";
import { maskURLs } from "../secrets.js";
import { limitName } from "./bottleneck.js";
import { shortUser } from "./job-summary.js";

const pageSize = 50;
const maxUserCharacters = 16;
const tones = { in_progress: "info", cancelling: "warn", completed: "good", cancelled: "neutral", expired: "warn", failed: "bad" };

export const title = "Batches";
export const fixedScope = "Each region keeps its own batches, and this page has those of this region.";

export async function load({ parameters: { id, user_id, route, status, after } }) {
  try {
    if (id) return { data: [await get(`batches/${encodeURIComponent(id)}`)] };
    return await get("batches", { user_id, route: route?.trim(), status, after, limit: pageSize });
  } catch (error) {
    if (![400, 403, 404].includes(error.status)) throw error;
    return { error };
  }
}

export const isLive = ({ error }) => !error;

export function view(page, { parameters, stats }) {
  return [
    heading(title, "Files of requests that run through a route, newest first."),
    parameters.id ? h("p", {}, link(href("batches"), "Show all batches")) : filters("batches",
      field("User ID", { name: "user_id", value: parameters.user_id ?? "" }),
      field("Route", { name: "route", value: parameters.route ?? "" }),
      choice("Status", "status", Object.keys(tones), parameters.status)),
    page.incomplete && notice("warn", "Some batches may be missing:", `${page.incomplete}.`),
    results(page, parameters, stats.time),
  ];
}

function results({ data: batches, has_more: hasMore, last_id: last, error, incomplete }, parameters, now) {
  if (error) return empty("No batches to show", `The node responded: ${error.message}.`);
  if (batches.length === 0 && incomplete) return null;
  if (batches.length === 0 && Object.keys(parameters).length > 0) return empty("No batch matches", link(href("batches"), "Clear the filters"));
  if (batches.length === 0) {
    return empty("No batches yet", ["Create one with OpenAI's SDK on a route that has ", code("batches: local"), ", or with this command, which deletes its batch at the end:"],
      `aquifer batch prompts.jsonl -o results.jsonl \\\n  --server ${shellWord(apiURL("").href.replace(/\/$/, ""))} --route NAME`);
  }
  const pageLink = (label, after) => h("a", { class: "button", href: href("batches", { ...parameters, after }) }, label);
  const footer = (parameters.after || hasMore) && actions(parameters.after && pageLink("Newest"), hasMore && pageLink("Older", last));
  return card({ footer }, table(columns(now), batches, (batch) => batch.id));
}

const clip = (...content) => h("span", { class: "clip" }, content);
const shorten = (text) => (text.length > maxUserCharacters ? `${text.slice(0, maxUserCharacters - 1)}…` : text);
const finished = ({ request_counts: { completed, failed } }) => completed + failed;
/** Counts the lines without a result, as aquifer batch does. A response with status 200 may hold an error. */
const failures = (batch) => batch.request_counts.failed + (batch.aquifer.failed_responses ?? 0);
const isRunning = ({ status }) => status === "in_progress" || status === "cancelling";
/** The idempotency key of a line's job starts with the batch's ID. */
const linesOf = (batch, status) => href("jobs", { user_id: batch.aquifer.user_id, key_prefix: `${batch.id}/`, status });

function summary(batch) {
  const problem = problemOf(batch);
  return [
    h("a", { title: batch.id, href: linesOf(batch) }, code(`…${batch.id.slice(-10)}`)),
    " ", batch.aquifer.route,
    clip(note(visible(batch.model ?? batch.endpoint))),
    problem && h("span", { title: problem }, clip(note(problem))),
  ];
}

/** Returns why a batch is invalid or stalled, or why its latest line has failed. */
function problemOf({ errors, aquifer: { waiting, last_error: lastError } }) {
  const first = errors?.data[0];
  const text = first ? `${first.line ? `Line ${count(first.line)}: ` : ""}${first.message}` : waiting ?? (lastError && `Last error: ${lastError}`);
  return text && visible(maskURLs(text));
}

function status(batch) {
  const { limit, rps, waiting } = batch.aquifer;
  if (waiting && batch.status === "in_progress") return badge("waiting", "warn");
  if (batch.status === "completed" && failures(batch) > 0) {
    return badge("completed with errors", failures(batch) < batch.request_counts.total ? "warn" : "bad");
  }
  const left = batch.status === "in_progress" && rps > 0 && `${duration(Math.max((batch.request_counts.total - finished(batch)) / rps, 1) * 1000)} left`;
  return [badge(batch.status.replace("_", " "), tones[batch.status]), note(left), note(limit && limitName({ limit }))];
}

function progress(batch) {
  const { total, failed } = batch.request_counts;
  if (total === 0) return muted("–");
  const succeeded = finished(batch) - failures(batch);
  const failedLines = link(linesOf(batch, "unsuccessful"),
    `${count(failed)} ${batch.cancelling_at ? "cancelled or failed" : "failed"}`);
  const inBody = batch.aquifer.failed_responses; // only the batch judges a 2xx, so no filter selects these jobs
  return [
    meter(succeeded, total), `${count(succeeded)} of ${count(total)} succeeded`,
    note(failed > 0 && failedLines), note(inBody > 0 && `${count(inBody)} failed with a 2xx; see Download`),
  ];
}

const columns = (now) => [
  { label: "Batch", kind: "wide", cell: summary },
  { label: "User", kind: "short", cell: ({ aquifer: { user_id: id } }) => h("span", { title: id }, shorten(visible(shortUser(id)))) },
  { label: "Status", kind: "short", cell: status },
  { label: "Lines", kind: "short", cell: progress },
  { label: "Tokens", kind: "number", cell: ({ usage }) => (usage.total_tokens > 0 ? compact(usage.total_tokens) : muted("–")) },
  { label: "Created", kind: "number", cell: ({ created_at: at }) => h("span", { title: time(at * 1000) }, ago(now - at * 1000)) },
  { label: "Actions", kind: "number wide", cell: buttons },
];

function buttons(batch) {
  const named = (label) => ({ "aria-label": `${label} ${batch.id}`, "data-key": label });
  const [save, file] = isRunning(batch) ? ["Download so far", `${batch.id}.partial.jsonl`] : ["Download", `${batch.id}.jsonl`];
  return actions(
    finished(batch) > 0 && actionButton(save, () => download(`batches/${batch.id}/results`, file), named(save)),
    batch.status === "in_progress" && h("button", { onclick: () => confirmCancel(batch), ...named("Cancel") }, "Cancel"),
    !isRunning(batch) && h("button", { onclick: () => confirmDelete(batch), ...named("Delete") }, "Delete"));
}

function confirmCancel({ id }) {
  openDialog({
    title: "Cancel this batch?",
    text: `The node sends no more lines of ${id}. Lines in flight finish, and the results are kept.`,
    submit: "Cancel the batch",
    danger: true,
    action: () => post(`batches/${id}/cancel`).then(() => "The batch sends no more lines."),
  });
}

function confirmDelete(batch) {
  openDialog({
    title: "Delete this batch?",
    text: `The node deletes ${batch.id} and its ${plural(finished(batch), "result")} for good. `
      + "Its input file stays until it expires, unless you delete it too.",
    fields: h("label", {}, h("span", {}, h("input", { type: "checkbox", name: "input" }),
      " Also delete the input file ", code(batch.input_file_id))),
    submit: "Delete",
    danger: true,
    action: async ({ input }) => {
      // The file goes first, because no page leads to it without its batch. It may be gone already.
      const unlessGone = (error) => error.status === 404 || Promise.reject(error);
      if (input) await remove(`files/${batch.input_file_id}`).catch(unlessGone);
      await remove(`batches/${batch.id}`);
      return input ? "The batch and its input file are deleted." : "The batch is deleted.";
    },
  });
}
