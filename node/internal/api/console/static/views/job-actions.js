// The buttons that cancel and redrive the jobs of the list's filter, and that redeliver and drop their webhooks.

import { h } from "../dom.js";
import { href, reload } from "../router.js";
import { filterOf, openBulkDialog } from "./bulk-dialog.js";
import { isFinished } from "./job-summary.js";
import { webhookListActions } from "./webhook-actions.js";

// An action's narrow restricts the list's filter to the jobs that it changes, and affects tests a listed job for that.
const cancel = {
  title: "Cancel the unfinished jobs that match?",
  text: "The node makes no more attempts, and cuts off requests in flight. Each cancelled job sends its webhook.",
  submit: "Cancel jobs", danger: true, verb: "cancelled", noun: "job",
  path: "jobs/cancel", list: "cancelled", parameters: { all: true }, stored: true,
  narrow: { status: "queued" },
  affects: (job) => !isFinished(job),
};

const redrive = (status, reason) => ({
  title: `Redrive the ${status} jobs that match?`,
  text: ["Each runs again as a new job. Jobs that were already redriven, reruns that have worked, and lines of batches are skipped.",
    reason && " A cancelled job keeps a start time that is still in the future.",
    status === "failed" && !reason && " So are cancelled jobs, unless you filter by the reason “cancelled”."],
  submit: `Redrive ${status} jobs`, verb: "redriven", noun: "job",
  path: "jobs/redrive", list: "redriven",
  narrow: { status, redrivable: true },
  affects: (job) => job.status === status && !job.redriven_as && !job.request_withheld
    && (reason || job.reason !== "cancelled"),
});

/** Returns the actions for the list's parameters. The node cannot filter by duration, so such a list has none. */
function actionsFor(parameters) {
  const { status, webhook, reason, receiver, group } = filterOf(parameters);
  if (Number(parameters.min_seconds) > 0) return [];
  const finishedOnly = reason || (status && status !== "queued") || (webhook && webhook !== "none");
  const onlyRedelivers = webhook && status === "completed"; // a job that has worked must not run for its webhook
  return [
    !finishedOnly && !group && cancel, // a group has its own button, because this one would start its later stages
    status !== "queued" && webhookListActions(webhook, receiver),
    status !== "queued" && !onlyRedelivers && redrive(status ?? "failed", reason),
  ].flat().filter(Boolean);
}

/** Returns a button for each action that affects a listed job. Other pages count if the filter asks for a status. */
export function bulkButtons({ jobs, cursor, scope, skipped, error }, parameters, where) {
  const open = ({ submit }) => {
    // The form has the filter that the operator sees, even if it has not been submitted yet.
    const shown = Object.fromEntries(new FormData(document.querySelector(".filters")));
    if (href("jobs", shown) !== location.hash) history.pushState(null, "", href("jobs", shown)); // keeps the dialog open
    reload();
    const action = actionsFor(shown).find((a) => a.submit === submit);
    if (action) openBulkDialog(action, { ...filterOf(shown), ...action.narrow, scope }, where);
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
