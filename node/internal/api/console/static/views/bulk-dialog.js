// The actions on all jobs or webhooks that a filter matches. Each counts them first, and then shows its progress.

import { openDialog } from "../actions.js";
import { get, nodeTime, postPage } from "../api.js";
import { code, facts, meter } from "../components.js";
import { h, render } from "../dom.js";
import { ago, count, plural, time } from "../format.js";

const pageSize = 200;
const labels = {
  user_id: "User ID", target: "Target", key_prefix: "Key starts with", order_key: "Order key",
  reason: "Reason starts with", status: "Status", webhook: "Webhook", receiver: "Receiver",
  response_status: "Response", group: "Group",
};

// The list's choices of status that are no status of the API.
const statusFilters = {
  unsuccessful: { status: undefined, unsuccessful: true },
  refused: { status: "completed", unsuccessful: true },
  cancelled: { status: "failed", reason: "cancelled" },
};

/** Returns the node's filter for the parameters of the job list. */
export function filterOf(parameters) {
  const values = { ...parameters, target: parameters.target?.trim(), receiver: parameters.receiver?.trim() };
  const given = Object.keys(labels).filter((name) => values[name]).map((name) => [name, values[name]]);
  const filter = { ...Object.fromEntries(given), ...statusFilters[values.status] };
  // Both fields narrow the reason, and no job has two.
  if (values.reason && !filter.reason.startsWith(values.reason)) {
    filter.reason = values.reason.startsWith(filter.reason) ? values.reason : `${filter.reason} and ${values.reason}`;
  }
  return filter;
}

/** Returns the time that the filter until compares. It is NaN for a finished job without progress. */
const changedAt = (job) => job.created_at + (job.status === "queued" ? 0 : job.progress?.elapsed_ms);

/**
 * Calls next with each cursor until the last page, or until the dialog closes. It waits out temporary rejections, and
 * returns a sentence for each node or region that a page has skipped.
 */
async function eachPage(dialog, next) {
  const skipped = new Map();
  const waiting = dialog.querySelector(".error");
  let page;
  while (!page || page.next_cursor) {
    if (!dialog.open) throw new Error("the dialog was closed.");
    try {
      page = await next(page?.next_cursor);
      for (const { node_id: id, error } of page.skipped_nodes ?? []) skipped.set(id, `${id}: ${error}.`);
      render(waiting);
    } catch (error) {
      if (error.status !== 429 && error.status !== 503) throw error;
      render(waiting, `Waiting to continue: ${error.message}`);
      await new Promise((wake) => {
        setTimeout(wake, error.retryMS);
        dialog.addEventListener("close", wake);
      });
    }
  }
  return [...skipped.values()].join(" ");
}

const age = (unixMS) => h("strong", { title: time(unixMS) }, ago(nodeTime() - unixMS));

/**
 * Counts the jobs of a filter, apart from those that the action spares. until keeps a later request from the jobs that
 * arrive after the count.
 */
async function countJobs(dialog, { spares }, filter, status) {
  const spared = new Set();
  const ids = new Set();
  let latest = 0;
  let oldest = Infinity;
  let lines = 0;
  render(status, "Counting…");
  const skipped = await eachPage(dialog, async (cursor) => {
    const page = await get("jobs", { ...filter, cursor, limit: pageSize });
    for (const job of page.jobs) (spares?.(job) ? spared : ids).add(job.job_id);
    const jobs = page.jobs.filter((job) => ids.has(job.job_id));
    lines += jobs.filter((job) => job.batch_id).length;
    latest = Math.max(latest, ...jobs.map(changedAt));
    oldest = Math.min(oldest, ...jobs.map((job) => job.created_at));
    render(status, `Counting… ${count(ids.size)} so far.`);
    return page;
  });
  const afterCounted = latest + 1 || nodeTime() + 1000;
  const until = filter.until ?? (skipped ? Math.max(afterCounted, nodeTime()) : afterCounted);
  return { ids, spared, lines, oldest, skipped, until };
}

const reached = (where, skipped) => (skipped ? "on the nodes that have responded" : where);

const describe = ({ ids, spared, lines, oldest, skipped }, noun, where) => [
  "This affects ", h("strong", {}, `${plural(ids.size, noun)} ${reached(where, skipped)}`), ".",
  spared.size > 0 && ` It leaves ${count(spared.size)} more that match.`,
  ids.size > 0 && [" The oldest job was accepted ", age(oldest), "."],
  lines > 0 && ` That includes lines of batches (${count(lines)}).`,
];

/** Says what becomes of the jobs of the nodes that a change has skipped. last is its last page. */
function describeSkipped(skipped, { operation_id: stored, may_still_run: mayRun }) {
  if (!stored) return `Not reached: ${skipped} Repeat this when it is back.`;
  const until = mayRun ? " Until then, they may still run." : "";
  return `Not reached: ${skipped} The change is stored, and applies when those jobs are back.${until}`;
}

/**
 * Changes at most total jobs, and returns the message for a complete success. An action that the node stores for absent
 * nodes goes on to its last page, which does that.
 */
async function changeJobs(dialog, action, { filter, body, counted, where }) {
  const { noun, verb, path, list, stored, spares, send = postPage } = action;
  const total = counted.ids.size;
  const status = dialog.querySelector("[role=status]");
  let done = 0;
  let kept = 0;
  let skipped;
  let last;
  const result = () => `${plural(done, noun)} ${verb}`;
  try {
    skipped = await eachPage(dialog, async (cursor) => {
      render(status, meter(done, total), `${count(done)} of ${count(total)} ${verb}. Close to stop.`);
      const limit = done < total && !spares ? Math.min(pageSize, total - done) : pageSize; // spared jobs fill pages too
      last = await send(path, { ...filter, cursor, limit }, body);
      done += last[list].length;
      kept += spares ? 0 : last.kept ?? 0;
      return done < total || (stored && last.may_still_run) ? last : { ...last, next_cursor: undefined };
    });
  } catch (error) {
    const unknown = error.status === 0;
    if (unknown) render(status, `Between ${count(done)} and ${plural(total, noun)} were ${verb}.`);
    else render(status, done > 0 ? `${result()}.` : describe(counted, noun, where)); // the operator may confirm again
    error.message = unknown ? `The outcome is unknown: ${error.message}. It is safe to repeat.` : `Stopped with ${result()}: ${error.message}`;
    throw error;
  }
  const outcome = `${result()} ${reached(where, skipped)}.`;
  render(status, outcome);
  if (skipped && last.operation_id && !last.may_still_run) return `${outcome} ${describeSkipped(skipped, last)}`;
  const left = [
    kept > 0 && `${plural(kept, noun)} left out: without stored credentials, or redriven meanwhile.`,
    skipped && describeSkipped(skipped, last),
  ].filter(Boolean);
  if (left.length > 0) throw new Error(left.join(" "));
  return outcome;
}

/**
 * Opens the dialog of an action on the jobs of filter, in the scope that where names. The action posts the filter with
 * its parameters to its path, unless it has its own send, and each page names the changed jobs in its list. body turns
 * its fields into the body. spares tests for a job that the filter selects and the node leaves.
 */
export async function openBulkDialog(action, filter, where) {
  const { noun, verb, parameters, body } = action;
  const status = h("p", { role: "status" });
  const shown = Object.entries(filterOf(filter)).map(([name, value]) => [labels[name], code(value)]);
  const outcome = filter.status === "completed" ? "refused" : "failed or refused";
  if (filter.unsuccessful) shown.push(["Outcome", code(outcome)]);
  const selects = shown.some(([label]) => label !== labels.status);
  const state = filter.status === "queued" ? "unfinished" : filter.status ?? "finished";
  const everything = !selects && h("p", {}, h("strong", {}, `No filter is set: this is every ${state} job ${where}.`));
  const hasWork = ({ ids, skipped }) => ids.size > 0 || Boolean(action.stored && skipped);
  let counted;
  // The operator may confirm long after the count, when a node is back or more webhooks have failed.
  const apply = async (values) => {
    const confirmed = counted;
    const bounded = { ...filter, until: confirmed.until };
    counted = await countJobs(dialog, action, bounded, status).catch((error) => {
      render(status, describe(confirmed, noun, where));
      throw new Error(`No ${noun} was ${verb}, because the second count failed: ${error.message}`);
    });
    render(status, describe(counted, noun, where));
    if ([...counted.ids].some((id) => !confirmed.ids.has(id))) {
      throw new Error(`More ${noun}s match now, so none was ${verb}. Check the new count, and confirm again.`);
    }
    if (!hasWork(counted)) {
      throw new Error(counted.skipped ? `Not reached: ${counted.skipped}` : `No ${noun} is left to be ${verb}.`);
    }
    const change = { filter: { ...bounded, ...parameters }, body: body?.(values), counted, where };
    return changeJobs(dialog, action, change);
  };
  const dialog = openDialog({
    ...action,
    fields: [facts(shown), everything, action.fields, status],
    action: (values) => {
      submit.disabled = true;
      return apply(values).finally(() => (submit.disabled = false));
    },
  });
  const submit = dialog.querySelector("button:last-child");
  submit.disabled = true;
  try {
    counted = await countJobs(dialog, action, filter, status);
    render(status, describe(counted, noun, where));
    render(dialog.querySelector(".error"), counted.skipped && [`Not counted: ${counted.skipped}`,
      action.stored && ` The ${noun}s there that match will also be ${verb}, when they are back.`]);
    submit.disabled = !hasWork(counted);
  } catch (error) {
    render(status, `The count failed: ${error.message}`);
  }
}
