// The buttons that cancel, redrive and delete the jobs of the list's filter, and redeliver and drop their webhooks.

import { toast } from "../actions.js";
import { removePage } from "../api.js";
import { h } from "../dom.js";
import { href, reload } from "../router.js";
import { filterOf, openBulkDialog } from "./bulk-dialog.js";
import { isDeletable, isFinished, isRefused } from "./job-summary.js";
import { headersBody, headersField } from "./new-headers.js";
import { webhookListActions } from "./webhook-actions.js";

export const statusNames = { queued: "waiting or running", unsuccessful: "failed or refused" };

// An action's narrow restricts the list's filter to the jobs that it changes, and affects tests a listed job for that.
const cancel = {
  title: "Cancel the unfinished jobs that match?",
  text: "The node makes no more attempts, and cuts off requests in flight. Each cancelled job sends its webhook.",
  submit: "Cancel jobs", danger: true, verb: "cancelled", noun: "job",
  path: "jobs/cancel", list: "cancelled", parameters: { all: true }, stored: true,
  narrow: { status: "queued" },
  affects: (job) => !isFinished(job),
};

/** Returns the redrive of the jobs with a choice of the list's Status. Only one target may get new headers. */
function redrive(choice, { reason, target }) {
  const narrow = { ...filterOf({ status: choice }), redrivable: true };
  const name = statusNames[choice] ?? choice;
  const hasStatus = (job) => (narrow.status ? job.status === narrow.status : job.status === "failed" || isRefused(job));
  return {
    title: `Redrive the ${name} jobs that match?`,
    text: ["Each runs again as a new job. A job that was already redriven is skipped, and its rerun takes its place ",
      "unless that has worked. Lines of batches are skipped.",
      reason && " A cancelled job keeps a start time that is still in the future.",
      narrow.status !== "completed" && !reason && " So are cancelled jobs, unless you filter by that status.",
      !target && " To set new headers, filter by target, so that no other host gets them."],
    submit: `Redrive ${name} jobs`, verb: "redriven", noun: "job",
    path: "jobs/redrive", list: "redriven", narrow,
    fields: target && headersField(), body: ({ headers }) => headersBody("headers", headers),
    affects: (job) => hasStatus(job) && !job.redriven_as && !job.request_withheld && !job.batch_id
      && (reason || job.reason !== "cancelled"),
  };
}

const deletion = {
  title: "Delete the finished jobs that match?",
  text: ["The nodes delete each job with its result and its credentials, for good. Its idempotency key is free again. ",
    "Unfinished jobs, jobs with a pending webhook, and lines of batches stay."],
  submit: "Delete jobs", danger: true, verb: "deleted", noun: "job",
  send: removePage, path: "jobs", list: "deleted", parameters: { all: true }, stored: true,
  spares: (job) => !isDeletable(job),
  affects: isDeletable,
};

/** Returns which jobs a redrive selects. A completed job must not run again for the state of its webhook. */
function redriveChoice({ status, webhook, response_status: response }) {
  if (status === "queued") return null;
  if (!webhook) return status || (response ? "unsuccessful" : "failed");
  if (status === "completed" || status === "refused") return null;
  return status === "cancelled" ? status : "failed";
}

/** Returns the actions for the list's parameters. The node cannot filter by duration, so such a list has none. */
function actionsFor(parameters) {
  const filter = filterOf(parameters);
  const { status, unsuccessful, webhook, reason, receiver, group } = filter;
  if (Number(parameters.min_seconds) > 0) return [];
  const finishedOnly = reason || unsuccessful || (status && status !== "queued") || (webhook && webhook !== "none");
  const choice = redriveChoice(parameters);
  return [
    !finishedOnly && !group && cancel, // a group has its own button, because this one would start its later stages
    status !== "queued" && webhookListActions(webhook, receiver),
    choice && redrive(choice, filter),
    status !== "queued" && webhook !== "pending" && deletion,
  ].flat().filter(Boolean);
}

/** Returns a button for each action that affects a listed job. Other pages count if the filter asks for a status. */
export function bulkButtons({ jobs, cursor, scope, skipped, error }, parameters, where) {
  const open = ({ submit, verb }) => {
    // The form has the filter that the operator sees, even if it has not been submitted yet.
    const shown = Object.fromEntries(new FormData(document.querySelector(".filters")));
    if (href("jobs", shown) !== location.hash) history.pushState(null, "", href("jobs", shown)); // keeps the dialog open
    reload();
    const action = actionsFor(shown).find((a) => a.verb === verb);
    if (action) openBulkDialog(action, { ...filterOf(shown), ...action.narrow, scope }, where);
    else toast("warn", `${submit}:`, "The filter has changed, and this action does not apply to it.");
  };
  const partlyCancelled = jobs.some((job) => job.reason === "cancelled");
  const mayBeElsewhere = (action) => {
    if (action.stored && skipped?.length > 0) return true;
    const mayFollow = parameters.status || jobs.length === 0 || (action === cancel && partlyCancelled);
    return (cursor || parameters.cursor) && mayFollow;
  };
  return actionsFor(parameters)
    .filter((a) => !error && (mayBeElsewhere(a) || jobs.some(a.affects)))
    .map((a) => h("button", { class: a.danger && "danger", "data-key": a.submit, onclick: () => open(a) }, a.submit));
}
