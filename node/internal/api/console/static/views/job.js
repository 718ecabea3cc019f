// The page of one job: why it waits, its attempts and its result, with cancel, redrive and delete.

import { get, post, remove } from "../api.js";
import { badge, card, code, empty, facts, heading, link, muted, note, notice, table, tiles } from "../components.js";
import { h } from "../dom.js";
import { count, duration, elapsed, plural, time } from "../format.js";
import { observe } from "../job-events.js";
import { href, navigate } from "../router.js";
import { maskURLs } from "../secrets.js";
import { groupLink } from "./group.js";
import { headerList, resultCard } from "./job-result.js";
import { destination, isDeletable, isFinished, isRefused, jobButton, statusBadge, statusCode } from "./job-summary.js";
import { headersBody, headersField } from "./new-headers.js";
import { explainReason, reasonWords } from "./wait-reasons.js";
import { webhookButtons } from "./webhook-actions.js";

const maxPosition = 1000; // stands for every later position too
const restMS = 3000; // for a finished job, which another operator may redrive
const polledBytesPerMS = 20; // the start of a decompressed body may have 1 MiB

export const title = "Job";
export const fixedScope = "A job is found by its ID in all regions.";

export async function load({ id }) {
  try {
    const job = /^[0-9a-f]{32}$/.test(id) ? await get(`jobs/${id}`, { result: "start" }) : null;
    if (job && !isFinished(job)) observe(id);
    return job && { ...job, loadedAt: Date.now() };
  } catch (error) {
    if (error.status === 404) return null;
    throw error;
  }
}

export function isLive(job) {
  if (!job || !isFinished(job)) return job !== null;
  const restForSize = (job.result?.decoded_body?.length ?? 0) / polledBytesPerMS;
  return Date.now() - job.loadedAt >= Math.max(job.webhook.state === "pending" ? 0 : restMS, restForSize);
}

export function view(job) {
  if (!job) return empty("Job not found", ["The ID is wrong, or the job has expired or was deleted. ", link(href("jobs"), "List the jobs")]);
  return [
    heading([title, " ", statusBadge(job)], code(job.job_id), buttons(job)),
    job.waiting ? waiting(job) : waited(job),
    job.reason && job.reason !== "cancelled" && notice("bad", "Failed:", maskURLs(job.reason)),
    isRefused(job) && notice("bad", "Refused:", `The target responded with status ${job.response_status}.`),
    (job.progress || job.model) && tiles(...timeTiles(job), ...modelTiles(job)),
    h("div", { class: "columns" },
      card({ title: "Request" }, request(job)), card({ title: "Request headers" }, headerList(job.headers))),
    card({ title: "Attempts" }, job.attempts.length > 0
      ? table(attemptColumns, job.attempts, (attempt) => attempt.number)
      : h("p", { class: "muted" }, "No attempt has ended.")),
    job.result?.response_status > 0 && resultCard(job),
  ];
}

function timeTiles({ progress: p }) {
  if (!p) return [];
  const reason = p.wait_reason && `${p.phase === "waiting" ? "now" : "mostly"}: ${reasonWords(p.wait_reason)}`;
  return [
    ["Duration", elapsed(p.elapsed_ms), p.phase === "finished" ? "in total" : "so far"],
    ["Waited", elapsed(p.wait_ms), reason],
    ["Ran", p.backend || p.run_ms > 0 ? elapsed(p.run_ms) : "–", p.backend && `on ${maskURLs(p.backend)}`],
  ];
}

function modelTiles(job) {
  if (!job.model) return [];
  const sum = (name) => job.attempts.reduce((total, attempt) => total + (attempt[name] ?? 0), 0);
  const [input, output] = [sum("input_tokens"), sum("output_tokens")];
  const unknown = isFinished(job) ? "none reported" : "counted at the end";
  return [
    ["Model", code(job.model), `route ${job.route}`],
    input + output > 0 ? ["Tokens", count(input + output), `${count(input)} in, ${count(output)} out`] : ["Tokens", "–", unknown],
  ];
}

function waited({ progress: p }) {
  if (!p?.wait_reason) return null;
  const cause = explainReason(p.wait_reason).replace(/^./, (initial) => `A job waits like this when ${initial.toLowerCase()}`);
  return notice("info", `Waited ${elapsed(p.wait_ms)}: ${reasonWords(p.wait_reason)}.`, cause);
}

const jobLink = (id) => id && link(href(`jobs/${id}`), code(id));

function waiting({ progress, waiting: { for: coarseReason, position, eta_ms: eta, waits_for: current } }) {
  const reason = progress?.wait_reason ?? coarseReason;
  return notice("info", reason ? `Waiting: ${reasonWords(reason)}.` : "Waiting.", explainReason(reason),
    current && [" The first unfinished one is ", jobLink(current), "."],
    position && ` Position in its queue: ${count(position)}${position >= maxPosition ? " or later" : ""}.`,
    eta > 0 && ` Expected to start in ${duration(eta)}.`);
}

function buttons(job) {
  const path = `jobs/${job.job_id}`;
  const cancel = {
    title: "Cancel this job?",
    text: "The node makes no more attempts. A request in flight is cut off, and the target may already have acted on it.",
    submit: "Cancel job",
    danger: true,
    action: () => post(`${path}/cancel`).then(() => "Cancelled the job."),
  };
  const redrive = {
    title: "Run this job again?",
    text: [job.redriven_as && "The job has been redriven already, and each press runs it once more, even if its response is lost. ", "The node sends the same request as a new job, which takes over the idempotency key.",
      job.batch_id && " Its batch keeps the first result, and does not get the new one."],
    submit: job.redriven_as ? "Redrive again" : "Redrive",
    fields: headersField,
    action: async ({ headers }) => {
      const again = job.redriven_as ? "?again=true" : "";
      const rerun = await post(`${path}/redrive${again}`, headersBody("headers", headers));
      navigate(`jobs/${rerun.job_id}`);
      return rerun.duplicate ? "The job was redriven before. This is its rerun." : "Created a new job.";
    },
  };
  const deletion = {
    title: "Delete this job?",
    text: "All nodes delete the job with its result and its credentials, for good. Its idempotency key is free again.",
    submit: "Delete job",
    danger: true,
    action: async () => {
      await remove(path);
      navigate("jobs");
      return "Deleted the job.";
    },
  };
  const dialog = isFinished(job) ? redrive : cancel;
  return [
    ...webhookButtons(job),
    (dialog === cancel || !job.request_withheld) && jobButton(job, dialog),
    isDeletable(job) && jobButton(job, deletion),
  ];
}

function request(job) {
  const { state, attempts, last_status: status, last_error: error } = job.webhook;
  return facts([
    ["Target", destination(job)],
    ["User", link(href("user", { user_id: job.user_id }), job.user_id)],
    ["Idempotency key", !job.request_withheld && job.idempotent_key && code(job.idempotent_key)],
    ["Order key", job.order_key && link(href("jobs", { user_id: job.user_id, order_key: job.order_key }), code(job.order_key))],
    ["Group", groupLink(job, job.group)],
    ["After group", groupLink(job, job.after)],
    ["Accepted", time(job.created_at)],
    ["Not before", job.execute_after > 0 && time(job.execute_after)],
    ["Deadline", job.execute_before > 0 && time(job.execute_before)],
    ["Max retries", job.max_retries < 0 ? "unlimited" : job.max_retries],
    ["Cost", job.cost],
    ["Priority", job.priority],
    ["Batch", job.batch_id && link(href("batches", { id: job.batch_id }), code(job.batch_id))],
    ["Redrive", job.request_withheld && isFinished(job) && "Not possible: its request was not stored."],
    ["Redrive of", jobLink(job.redrive_of)],
    ["Final URL", job.final_url && maskURLs(job.final_url)],
    ["Redriven as", jobLink(job.redriven_as)],
    ["Webhook", maskURLs(job.webhook_url)],
    ["Delivery", state !== "none" && [badge(state), attempts > 0 && muted(` ${plural(attempts, "attempt")}, last ${error ?? status}`)]],
  ]);
}

const attemptColumns = [
  { label: "Attempt", kind: "wide", cell: (a) => [`#${a.number} `, muted(time(a.started_at)), note(a.member_id && `on ${a.member_id}`)] },
  {
    label: "Outcome",
    cell: (a) => [a.error ? badge(a.error, "bad") : statusCode(a.response_status),
      note(a.maybe_executed && "may have executed"), note(a.late && "arrived too late")],
  },
  { label: "Ran", kind: "number", cell: (a) => elapsed(a.duration_ms) },
  {
    label: "Wait after",
    kind: "number",
    cell: (a) => [a.retry_wait_ms ? duration(a.retry_wait_ms) : muted("–"), note(a.retry_after && `Retry-After: ${a.retry_after}`)],
  },
];
