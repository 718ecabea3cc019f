// The jobs page: a filtered list, newest first.

import { openDialog } from "../actions.js";
import { get, post, query } from "../api.js";
import { actions, badge, card, choice, code, empty, field, filters, heading, link, muted, note, table } from "../components.js";
import { h } from "../dom.js";
import { ago, duration, plural, time } from "../format.js";
import { href, navigate, reload } from "../router.js";
import { maskURLs } from "../secrets.js";
import { destination, shortUser, statusBadge, statusCode } from "./job-summary.js";

const pageSize = 50;
// The node examines a bounded number of jobs for each request, so a filter may need several requests to fill a page.
const maxRequests = 10;

export const title = "Jobs";

export async function load({ parameters }) {
  const { user_id, status, target, webhook } = parameters;
  const jobs = [];
  let cursor = parameters.cursor;
  try {
    for (let i = 0; i < maxRequests; i++) {
      const page = await get("jobs", { user_id, status, target: target?.trim(), webhook, cursor, limit: pageSize - jobs.length });
      jobs.push(...page.jobs);
      cursor = page.next_cursor;
      if (!cursor || jobs.length === pageSize) break;
    }
  } catch (error) {
    if (error.status !== 400 && error.status !== 403) throw error;
    return { jobs: [], error };
  }
  return { jobs, cursor, loadedAt: Date.now() };
}

// The list is a snapshot: rows would move too fast to read, and a filter may read thousands of jobs.
export const isLive = () => false;

export function view(data, { parameters, stats }) {
  return [
    heading(title, `The jobs on this node, newest first${data.loadedAt ? `, as of ${time(data.loadedAt)}` : ""}.`,
      h("button", { onclick: () => redriveFailed(parameters) }, "Redrive failed jobs"),
      h("button", { onclick: openByID }, "Open by ID"), h("button", { onclick: reload }, "Refresh")),
    filters("jobs",
      field("User ID", { name: "user_id", value: parameters.user_id ?? "" }),
      field("Target", { name: "target", value: parameters.target ?? "", placeholder: "host or host:port" }),
      choice("Status", "status", ["queued", "completed", "failed"], parameters.status),
      choice("Webhook", "webhook", ["none", "pending", "delivered", "rejected", "failed", "skipped"], parameters.webhook)),
    results(data, parameters, stats.time),
  ];
}

function results({ jobs, cursor, error }, parameters, now) {
  if (error?.status === 403) return empty("Enter a user ID", "Listing the jobs of all users needs an admin token.");
  if (error) return empty("The filter is not valid", error.message);
  const pageLink = (label, to) => h("a", { class: "button", href: href("jobs", { ...parameters, cursor: to }) }, label);
  if (jobs.length === 0 && cursor) {
    return empty("No match so far", ["One search reads a limited number of jobs, and older jobs may match. ",
      link(href("jobs", { ...parameters, cursor }), "Search older jobs")]);
  }
  if (jobs.length === 0) {
    return Object.keys(parameters).length > 0
      ? empty("No job matches", link(href("jobs"), "Clear the filters"))
      : empty("No jobs yet", ["Submit a job with ", code("POST /jobs"), ", and then refresh this list."]);
  }
  const footer = h("div", { class: "heading" }, plural(jobs.length, "job"),
    actions(parameters.cursor && pageLink("Newest"), cursor && pageLink("Older", cursor)));
  return card({ footer }, table(columns(now), jobs, (job) => job.job_id));
}

const clip = (...content) => h("span", { class: "clip" }, content);

const columns = (now) => [
  { label: "Job", kind: "short wide", cell: (job) => link(href(`jobs/${job.job_id}`), code(`…${job.job_id.slice(-10)}`)) },
  { label: "Request", kind: "wide", cell: (job) => [clip(destination(job)), job.reason && clip(note(maskURLs(job.reason)))] },
  { label: "User", cell: (job) => h("span", { title: job.user_id }, clip(shortUser(job.user_id))) },
  { label: "Status", kind: "short", cell: statusBadge },
  { label: "Response", kind: "short", cell: (job) => (job.response_status ? statusCode(job.response_status) : muted("–")) },
  { label: "Duration", kind: "number", cell: (job) => (job.duration_ms === undefined ? muted("–") : duration(job.duration_ms)) },
  { label: "Webhook", kind: "short", cell: (job) => (job.webhook.state === "none" ? muted("–") : badge(job.webhook.state)) },
  { label: "Accepted", kind: "number", cell: (job) => h("span", { title: time(job.created_at) }, ago(now - job.created_at)) },
];

function redriveFailed({ user_id: user, target }) {
  openDialog({
    title: "Run failed jobs again?",
    text: "The node sends each failed job that matches as a new job. It skips cancelled jobs and those that were already redriven.",
    fields: [
      field("User ID", { name: "user_id", value: user, placeholder: "any" }),
      field("Target", { name: "target", value: target?.trim(), placeholder: "any" }),
      field("Reason starts with", { name: "reason", placeholder: "any" }),
    ],
    submit: "Redrive",
    action: redriveAll,
  });
}

async function redriveAll(filter) {
  let redriven = 0;
  let cursor;
  try {
    do {
      const page = await post(`jobs/redrive${query({ ...filter, cursor })}`);
      redriven += page.redriven.length;
      cursor = page.next_cursor;
    } while (cursor);
  } catch (error) {
    if (redriven > 0) error.message = `Stopped after ${plural(redriven, "job")}: ${error.message}`;
    throw error;
  }
  return `Created ${plural(redriven, "new job")}.`;
}

function openByID() {
  openDialog({
    title: "Open a job",
    text: "In a cluster, the node also finds the jobs of other members.",
    fields: field("Job ID", { name: "id", required: true, pattern: "\\s*[0-9a-f]{32}\\s*", title: "32 hexadecimal digits" }),
    submit: "Open",
    action: ({ id }) => navigate(`jobs/${id.trim()}`),
  });
}
