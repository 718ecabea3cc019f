// The dialog that counts what the fleet has of a user, and then deletes it.

import { openDialog } from "../actions.js";
import { get, removeUser } from "../api.js";
import { facts, field, notice } from "../components.js";
import { h, render } from "../dom.js";
import { count, plural, visible } from "../format.js";

// A node lists the batches and files of its own region only.
const lists = [
  { label: "Jobs and calls", path: "jobs", parameters: { scope: "fleet", limit: 200 },
    ids: (p) => p.jobs.map((j) => j.job_id) },
  { label: "Sessions", path: "websocket/sessions", parameters: { limit: 200 },
    ids: (p) => p.sessions.map((s) => s.key) },
  { label: "Batches in this region", path: "batches", parameters: { limit: 100 }, ids: (p) => p.data.map((b) => b.id) },
  { label: "Files in this region", path: "files", ids: (p) => p.data.map((f) => f.id) },
];

export async function confirmDelete(id) {
  const counts = h("div", { role: "status" });
  const dialog = openDialog({
    title: `Delete the user ${visible(id)}?`,
    text: "All regions cancel this user's jobs and batches, drop the pending webhooks, and delete the jobs, " +
      "results, idempotency keys, files, batches and sessions for good. The usage stays in the totals without the " +
      "name, and shared jobs stay.",
    fields: [counts, field("Host, if several hosts of a site have this user ID", { name: "host" })],
    submit: "Delete the user",
    danger: true,
    action: ({ host }) => removeUser(id, host.trim()).then(describeDeletion),
  });
  const submit = dialog.querySelector(".danger");
  const texts = new Map(lists.map(({ label }) => [label, "counting…"]));
  const missing = new Set();
  const show = (label, text) => {
    texts.set(label, text);
    render(counts, facts([...texts]),
      missing.size > 0 && notice("warn", "The counts may be too low.", `Missing: ${[...missing].join(", ")}.`));
  };
  submit.disabled = true;
  await Promise.all(lists.map(async (list) => {
    const ids = new Set();
    try {
      for (let next = {}; next && dialog.open;) {
        show(list.label, `counting… ${count(ids.size)} so far`);
        const page = await get(list.path, { ...list.parameters, ...next, user_id: id });
        for (const found of list.ids(page)) ids.add(found);
        for (const name of unreached(page)) missing.add(name);
        next = page.next_cursor ? { cursor: page.next_cursor } : page.has_more && { after: page.last_id };
      }
      show(list.label, count(ids.size));
    } catch (error) { // a list that fails must not prevent the deletion
      show(list.label, error.status === 404 ? null : `unknown, because ${error.message}`); // 404: the feature is off
    }
  }));
  submit.disabled = false;
}

const unreached = ({ skipped_nodes: skipped = [], unreachable = [], incomplete = [] }) =>
  skipped.map((node) => node.node_id).concat(unreachable, incomplete);

function describeDeletion({ removed, skipped_nodes: skipped = [], operation_id: operation, may_still_run: mayRun }) {
  const summary = `Deleted ${plural(removed.jobs, "job")}, ${plural(removed.sessions, "session")}, ` +
    `${plural(removed.files, "file")} and ${count(removed.batches)} ${removed.batches === 1 ? "batch" : "batches"}, ` +
    `and dropped ${plural(removed.webhooks, "webhook")}.`;
  const problems = skipped.map((n) => `it has not finished at ${n.node_id} (${n.error})`);
  if (mayRun) problems.push("the user's jobs may still run there");
  if (skipped.length > 0) {
    problems.push(operation ? "the deletion is stored for their return" : "repeat the deletion later");
  }
  return { summary, warnings: problems.map((text) => ({ text })) };
}
