// The page of one user: jobs, calls and sessions in the order of time, with usage and limits, for the whole fleet.

import { get } from "../api.js";
import { actions, badge, card, code, empty, field, filters, heading, link, muted, note, notice, table } from "../components.js";
import { h } from "../dom.js";
import { count, elapsed, plural, time, visible } from "../format.js";
import { href, reload } from "../router.js";
import { statusBadge } from "./job-summary.js";
import { request, response, took, waited } from "./jobs.js";
import { sessionHref, sessionName } from "./sessions.js";
import { confirmDelete } from "./user-delete.js";
import { reasonName } from "./wait-reasons.js";

const minuteMS = 60_000;

export const title = "User";
export const fixedScope = "A user's work is always shown for all regions.";

export async function load({ parameters: { user_id, at, cursor } }) {
  try {
    const before = at && new Date(at).getTime() + minuteMS;
    return { ...(await get("users/timeline", { user_id, before, cursor })), loadedAt: Date.now() };
  } catch (error) {
    if (error.status !== 400 && error.status !== 403) throw error;
    return { error };
  }
}

export const isLive = () => false; // each load reads the sessions of every node

export function view(data, { parameters }) {
  const { user_id: id = parameters.user_id, entries, usage, routes, next_cursor: cursor, missing, error } = data;
  const pageLink = (label, to) => h("a", { class: "button", href: href("user", { ...parameters, cursor: to }) }, label);
  const footer = (parameters.cursor || cursor) && actions(parameters.cursor && pageLink("Newest"), cursor && pageLink("Older", cursor));
  return [
    heading(`User ${visible(id ?? "")}`, !error && `Jobs, calls and sessions in all regions, as of ${time(data.loadedAt)}.`,
      h("button", { onclick: reload }, "Refresh"),
      !error && h("button", { class: "danger", onclick: () => confirmDelete(id) }, "Delete user")),
    missing?.length > 0 && notice("warn", "This page is incomplete.", missing.join(" ")),
    filters("user", field("User ID", { name: "user_id", value: id }),
      field("Up to", { name: "at", type: "datetime-local", value: parameters.at })),
    error ? empty("No user to show", `The node responded: ${error.message}.`) : [
      routes.length > 0 && card({ title: "Limits and calls now" }, table(routeColumns, routes, (r) => r.route)),
      card({ title: "Timeline", aside: link(href("jobs", { user_id: id }), "Filter the jobs"), footer }, entries.length > 0
        ? table(entryColumns, entries, ({ job, session }) => job?.job_id ?? `${session.key} ${session.epoch}`)
        : h("p", { class: "muted" }, "No job, call or session.")),
      usage.length > 0 && card({ title: "Usage by day in UTC" },
        table(usageColumns, usage.toReversed(), (u) => `${u.day} ${u.route} ${u.model}`)),
    ],
  ];
}

const ofJob = (cell) => ({ job }) => (job ? cell(job) : muted("–"));
const entryHref = ({ job, session }) => (job ? href(`jobs/${job.job_id}`) : sessionHref(session));

const describeSession = (s) =>
  [code(sessionName(s)), note(`${plural(s.records, "message")}, begun ${time(Number(s.epoch))}`)];

const entryColumns = [
  { label: "Time", kind: "short wide", cell: (e) => link(entryHref(e), time(e.at)) },
  { label: "Request", kind: "wide",
    cell: ({ job, session }) => (job ? request(job) : describeSession(session)) },
  { label: "Status", kind: "short",
    cell: ({ job, session }) => [job ? statusBadge(job) : badge("session"), note((job ?? session).region)] },
  { label: "Response", kind: "short", cell: ofJob(response) },
  { label: "Duration", kind: "number optional", cell: ofJob(took) },
  { label: "Waited", kind: "number", cell: ofJob(waited) },
];

const limit = (n) => (n ? count(n) : muted("no limit"));

const routeColumns = [
  { label: "Route", kind: "wide", cell: (r) => r.route },
  { label: "Running", kind: "number", cell: (r) => count(r.running) },
  { label: "Waiting", kind: "number", cell: (r) => [count(r.waiting), note(r.wait_reason && reasonName(r.wait_reason))] },
  { label: "At a time", kind: "number", cell: (r) => limit(r.limits.max_concurrent) },
  { label: "Tokens a minute", kind: "number", cell: (r) => limit(r.limits.tpm) },
  { label: "Tokens a day", kind: "number", cell: (r) => [limit(r.limits.tokens_per_day), note(`${count(r.tokens_today)} used`)] },
];

const usageColumns = [
  { label: "Day", kind: "short", cell: (u) => u.day },
  { label: "Route", kind: "wide", cell: (u) => [u.route, note(visible(u.model))] },
  { label: "Calls", kind: "number", cell: (u) => [count(u.calls), note(u.failures > 0 && `${count(u.failures)} failed`)] },
  { label: "Tokens", kind: "number", cell: (u) => count(u.total_tokens) },
  { label: "Backend time", kind: "number", cell: (u) => elapsed(1000 * u.backend_seconds) },
];
