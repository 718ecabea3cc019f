// The parts of a job that the list and the job's page both show.

import { openDialog } from "../actions.js";
import { badge, code, facts, muted } from "../components.js";
import { h } from "../dom.js";
import { maskURLs } from "../secrets.js";

export const isFinished = (job) => job.status === "completed" || job.status === "failed";

/** Any response completes a call, a line of a batch or a GET. The node's filter unsuccessful has the same rule. */
export const isRefused = (job) => job.status === "completed" && job.response_status >= (job.batch_id ? 300 : 400);

export const isDeletable = (job) => isFinished(job) && job.webhook.state !== "pending" && !job.batch_id;

export function statusBadge(job) {
  if (job.reason === "cancelled") return badge("cancelled");
  if (isRefused(job)) return badge("refused", "bad");
  return badge(isFinished(job) ? job.status : job.progress?.phase ?? job.status);
}

export const statusCode = (status) => badge(status, status < 400 ? "good" : status < 500 ? "warn" : "bad");

export const destination = (job) => [muted(`${job.method} `), job.pool_id ? `pool:${job.pool_id} ${maskURLs(job.url)}`.trim() : maskURLs(job.url)];

/** Returns a button whose dialog names the job. The dialog's fields, if it has any, are a function. */
export function jobButton(job, dialog) {
  const named = () => facts([["Job", code(job.job_id)], ["Request", destination(job)]]);
  const onclick = () => openDialog({ ...dialog, fields: [named(), dialog.fields?.()] });
  return h("button", { class: dialog.danger && "danger", onclick }, dialog.submit);
}

/** Shortens the default user ID of a route call to the digits that the routes page shows. */
export const shortUser = (id) => id.replace(/^(key-[0-9a-f]{8})[0-9a-f]{24}$/, "$1…");
