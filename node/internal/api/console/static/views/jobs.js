// The jobs page: a filtered list, newest first.

import { openDialog } from "../actions.js";
import { get } from "../api.js";
import { actions, badge, card, choice, code, empty, field, filters, heading, link, missingNodes, muted, note, table, tiles } from "../components.js";
import { h } from "../dom.js";
import { ago, count, elapsed, plural, time } from "../format.js";
import { href, navigate } from "../router.js";
import { inScope, scope } from "../scope.js";
import { maskURLs } from "../secrets.js";
import { filterOf } from "./bulk-dialog.js";
import { cancelGroupButton, groupCounts, groupLink, loadGroup } from "./group.js";
import { bulkButtons, statusNames } from "./job-actions.js";
import { destination, shortUser, statusBadge, statusCode } from "./job-summary.js";
import { reasonName } from "./wait-reasons.js";

const pageSize = 50;
const largestPage = 200;
// The node examines a bounded number of jobs for each request, so a filter may need several requests to fill a page.
const maxRequests = 10;
const shownDigits = 10; // of a job's ID
const statuses = ["queued", "completed", "unsuccessful", "failed", "refused", "cancelled"];

export const title = "Jobs";

// A filter may read thousands of jobs, so the list rests for this multiple of the time that its search took.
const restFactor = 30;
const minRestMS = 1500;

export async function load({ parameters }) {
  const start = Date.now();
  const [found, group, health] = await Promise.all([search(parameters), loadGroup(parameters),
    get("health").catch(() => ({}))]); // a draining node responds with 503
  const took = Date.now() - start;
  const clustered = Boolean(health.cluster) || found.scope === "fleet";
  const restUntil = Date.now() + Math.max(minRestMS, found.searched ? restFactor * took : 0);
  return { ...found, group: !found.error && group, clustered, restUntil };
}

export const isLive = ({ error, restUntil }) => !error && Date.now() >= restUntil && !isBeingRead();

/** Rows must not move away under the mouse or a selection. */
const isBeingRead = () => (matchMedia("(hover: hover)").matches && document.querySelector("tbody:hover") !== null) || !getSelection().isCollapsed;

/** Returns a page of the list. The node cannot filter by duration or by idEnd, the end of an ID. */
async function search(parameters, reach = scope(), idEnd = "") {
  const filter = filterOf(parameters);
  const minMS = 1000 * Number(parameters.min_seconds) || 0;
  const jobs = [];
  const skipped = new Set();
  let cursor = parameters.cursor;
  let leftOut;
  try {
    for (let i = 0; i < maxRequests; i++) {
      const limit = minMS || idEnd ? largestPage : pageSize - jobs.length;
      const page = await get("jobs", { scope: reach, ...filter, cursor, limit });
      leftOut = page.left_out;
      // One user's jobs come from all regions, unless the operator has chosen one.
      if (leftOut && filter.user_id && reach !== scope("fleet")) return search(parameters, "fleet", idEnd);
      jobs.push(...page.jobs.filter((job) => (job.progress?.elapsed_ms ?? 0) >= minMS && job.job_id.endsWith(idEnd)));
      for (const node of page.skipped_nodes ?? []) skipped.add(node.node_id);
      cursor = page.next_cursor;
      if (!cursor || jobs.length >= (idEnd ? 1 : pageSize)) break;
    }
  } catch (error) {
    if (error.status !== 400 && error.status !== 403) throw error;
    return { jobs: [], error };
  }
  const searched = Boolean(minMS) || Object.keys(filter).length > 0;
  return { jobs, cursor, scope: reach, skipped: [...skipped], left_out: leftOut, searched };
}

export function view(data, { parameters, stats }) {
  const local = data.clustered ? "on all nodes" : "on this node";
  const whose = stats.started_at ? "" : "of this token's user "; // a user token cannot read the totals
  const where = whose + (data.left_out || data.scope === "fleet" ? inScope(data.scope) : local);
  return [
    heading(title, `The jobs and calls ${where}, newest first. ${isBeingRead() ? "Updates are paused." : "The list updates itself."}`,
      data.group && cancelGroupButton(parameters, data.group),
      bulkButtons(data, parameters, where),
      h("button", { onclick: () => openByID(data.jobs, parameters) }, "Open by ID")),
    missingNodes(data.scope === "fleet" ? data.skipped.concat(data.left_out ?? []) : data.skipped),
    data.group ? groupCounts(data.group) : stats.started_at && !data.clustered && counts(stats),
    filters("jobs",
      field("User ID", { name: "user_id", value: parameters.user_id ?? "" }),
      field("Target", { name: "target", value: parameters.target ?? "", placeholder: "host or host:port" }),
      field("Key starts with", { name: "key_prefix", value: parameters.key_prefix, placeholder: "idempotency key" }),
      field("Order key", { name: "order_key", value: parameters.order_key ?? "" }),
      field("Group", { name: "group", value: parameters.group ?? "", placeholder: "needs a user ID" }),
      field("Reason starts with", { name: "reason", value: parameters.reason, placeholder: "such as upstream" }),
      field("Response", { name: "response_status", value: parameters.response_status, placeholder: "401 or 5xx" }),
      field("Took at least", { name: "min_seconds", type: "number", min: 0, step: "any", value: parameters.min_seconds ?? "", placeholder: "seconds" }),
      choice("Status", "status", statuses, parameters.status, { ...statusNames, completed: "completed or refused" }),
      choice("Webhook", "webhook", ["none", "pending", "delivered", "rejected", "failed", "skipped"], parameters.webhook),
      (parameters.receiver || parameters.webhook)
        && field("Receiver", { name: "receiver", value: parameters.receiver })),
    parameters.min_seconds > 0 && note("To act on many jobs, clear “Took at least”. The node cannot filter by it."),
    /^\s|\s$/.test(parameters.user_id ?? "") && note("The user ID starts or ends with a space."),
    results(data, parameters, stats.time),
  ];
}

/** Shows the node's counters, so that the counts need no scan of the store. They ignore the filters. */
function counts(stats) {
  return tiles(
    ["Waiting", count(Math.max(stats.backlog - stats.in_flight, 0)), stats.delayed > 0 ? `and ${count(stats.delayed)} delayed` : "on this node"],
    ["Running", count(stats.in_flight), "on this node"],
    ["Completed", count(stats.completed), "or refused, since start"],
    ["Failed", count(stats.failed), "since start"],
    ["Cancelled", count(stats.cancelled), "since start"]);
}

function results({ jobs, cursor, error, scope: reach, left_out: leftOut }, parameters, now) {
  if (error?.status === 403 && parameters.user_id) {
    return empty("This token cannot list that user's jobs", [`The node responded: ${error.message}. `,
      link(href("jobs"), "Clear the filters")]);
  }
  if (error?.status === 403) return empty("Enter a user ID", "Listing the jobs of all users needs an admin token.");
  if (error) return empty("The filter is not valid", error.message);
  const pageLink = (label, to) => h("a", { class: "button", href: href("jobs", { ...parameters, cursor: to }) }, label);
  if (jobs.length === 0 && cursor) {
    return empty("No match so far", ["One search reads a limited number of jobs, and older jobs may match. ",
      link(href("jobs", { ...parameters, cursor }), "Search older jobs")]);
  }
  if (jobs.length === 0 && leftOut && reach !== "fleet") {
    return empty("No job matches in this region", "Turn on All regions to search the others.");
  }
  if (jobs.length === 0) {
    return Object.keys(parameters).length > 0
      ? empty("No job matches", link(href("jobs"), "Clear the filters"))
      : empty("No jobs yet", ["Submit a job with ", code("POST /jobs"), "."]);
  }
  const footer = h("div", { class: "heading" }, plural(jobs.length, "job"),
    actions(parameters.cursor && pageLink("Newest"), cursor && pageLink("Older", cursor)));
  return card({ footer }, table(columns(now, jobs), jobs, (job) => job.job_id));
}

const clip = (...content) => h("span", { class: "clip" }, content);

function servedBy({ model, pool_id: pool, progress }) {
  return [model && `model ${model}`, pool && progress?.backend && `on ${maskURLs(progress.backend)}`].filter(Boolean).join(" ");
}

export function request(job) {
  const key = !job.request_withheld && job.idempotent_key && `key ${job.idempotent_key}`;
  const groups = (job.group || job.after)
    && [job.group && ["group ", groupLink(job, job.group), " "], job.after && ["after ", groupLink(job, job.after)]];
  const notes = [key, groups, servedBy(job), job.reason && maskURLs(job.reason)].filter(Boolean);
  return [clip(destination(job)), notes.map((text) => clip(note(text)))];
}

export const waited = ({ progress: p }) => (p ? [elapsed(p.wait_ms), note(p.wait_reason && reasonName(p.wait_reason))] : muted("–"));

const rerunNote = (job) => (job.redriven_as ? "redriven" : job.redrive_of && "a rerun");
export const response = (job) => (job.response_status ? statusCode(job.response_status) : muted("–"));
export const took = ({ progress }) => (progress ? elapsed(progress.elapsed_ms) : muted("–"));
const webhookBadge = ({ webhook }) => (webhook.state === "none" ? muted("–") : badge(webhook.state));

const columns = (now, jobs) => [
  { label: "Job", kind: "short wide", cell: (job) => link(href(`jobs/${job.job_id}`), code(`…${job.job_id.slice(-shownDigits)}`)) },
  { label: "Request", kind: "wide", cell: request },
  { label: "User", cell: (job) => h("a", { title: job.user_id, href: href("user", { user_id: job.user_id }) }, clip(shortUser(job.user_id))) },
  jobs.some((job) => job.region) && { label: "Region", kind: "short", cell: (job) => job.region },
  { label: "Status", kind: "short", cell: (job) => [statusBadge(job), note(rerunNote(job))] },
  { label: "Response", kind: "short optional", cell: response },
  { label: "Duration", kind: "number optional", cell: took },
  { label: "Waited", kind: "number", cell: waited },
  jobs.some((job) => job.webhook_url) && { label: "Webhook", kind: "short", cell: webhookBadge },
  { label: "Accepted", kind: "number", cell: (job) => h("span", { title: time(job.created_at) }, ago(now - job.created_at)) },
].filter(Boolean);

function openByID(listed, { user_id }) {
  const complete = async (end) => {
    const job = listed.find(({ job_id: id }) => id.endsWith(end)) ?? (await search({ user_id }, "fleet", end)).jobs[0];
    if (job) return job.job_id;
    throw new Error(`No listed or recent job has an ID that ends in ${end}. Enter all 32 digits.`);
  };
  openDialog({
    title: "Open a job",
    text: "A whole ID finds a job on any node. The digits that the list shows find a listed or recent job.",
    fields: field("Job ID", {
      name: "id", required: true, pattern: `\\s*…?[0-9a-f]{${shownDigits},32}\\s*`,
      title: `32 hexadecimal digits, or the last ${shownDigits}`,
    }),
    submit: "Open",
    action: async ({ id }) => {
      const digits = id.replace("…", "").trim();
      navigate(`jobs/${digits.length === 32 ? digits : await complete(digits)}`);
    },
  });
}
