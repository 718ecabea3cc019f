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
};

/** Returns the parameters of the job list that the node can filter by. */
export function filterOf(parameters) {
  const values = { ...parameters, target: parameters.target?.trim(), receiver: parameters.receiver?.trim() };
  return Object.fromEntries(Object.keys(labels).filter((name) => values[name]).map((name) => [name, values[name]]));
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

/** Counts the jobs of a filter. until keeps a later request from the jobs that arrive after the count. */
async function countJobs(dialog, filter, onProgress) {
  let total = 0;
  let latest = 0;
  let oldest = Infinity;
  const skipped = await eachPage(dialog, async (cursor) => {
    const page = await get("jobs", { ...filter, cursor, limit: pageSize });
    total += page.jobs.length;
    latest = Math.max(latest, ...page.jobs.map(changedAt));
    oldest = Math.min(oldest, ...page.jobs.map((job) => job.created_at));
    onProgress(total);
    return page;
  });
  const afterCounted = latest + 1 || nodeTime() + 1000;
  return { total, oldest, skipped, until: skipped ? Math.max(afterCounted, nodeTime()) : afterCounted };
}

/**
 * Opens the dialog of an action on the jobs of filter, in the scope that where names. The action posts the filter with
 * its parameters to its path, and each page names the changed jobs in its list. body turns its fields into the body.
 */
export async function openBulkDialog(action, filter, where) {
  const { noun, verb, path, list, parameters, body } = action;
  const status = h("p", { role: "status" }, "Counting…");
  const shown = Object.entries(filterOf(filter)).map(([name, value]) => [labels[name], code(value)]);
  const selects = Object.keys(filterOf(filter)).some((name) => name !== "status");
  const state = filter.status === "queued" ? "unfinished" : filter.status;
  const everything = !selects && h("p", {}, h("strong", {}, `No filter is set: this is every ${state} job ${where}.`));
  let counted;
  let done = 0;
  const result = () => `${plural(done, noun)} ${verb}`;
  const changePage = async (values, cursor) => {
    render(status, meter(done, counted.total), `${count(done)} of ${count(counted.total)} ${verb}. Close to stop.`);
    const page = await postPage(path, { ...filter, ...parameters, until: counted.until, cursor }, body?.(values));
    done += page[list].length;
    return page;
  };
  const apply = async (values) => {
    submit.disabled = true;
    const skipped = await eachPage(dialog, (cursor) => changePage(values, cursor)).catch((error) => {
      throw Object.assign(error, { message: `Stopped with ${result()}: ${error.message}` });
    }).finally(() => {
      render(status, `${result()} ${where}.`);
      submit.disabled = false;
    });
    if (skipped) throw new Error(`Not reached: ${skipped} Repeat this when it is back.`);
    return `${result()} ${where}.`;
  };
  const dialog = openDialog({ ...action, fields: [facts(shown), everything, action.fields, status], action: apply });
  const submit = dialog.querySelector("button:last-child");
  submit.disabled = true;
  try {
    counted = await countJobs(dialog, filter, (n) => render(status, `Counting… ${count(n)} so far.`));
    render(status, "This affects ", h("strong", {}, `${plural(counted.total, noun)} ${where}`), ".",
      counted.total > 0 && [" The oldest job was accepted ", age(counted.oldest), "."]);
    render(dialog.querySelector(".error"), counted.skipped && `Not counted: ${counted.skipped}`);
    submit.disabled = counted.total === 0;
  } catch (error) {
    render(status, `The count failed: ${error.message}`);
  }
}
