// The cancellations and deletions that are stored for absent nodes.

import { openDialog } from "../actions.js";
import { get, remove } from "../api.js";
import { badge, card, code, facts, muted, note, table } from "../components.js";
import { h } from "../dom.js";
import { time } from "../format.js";

const labels = { cancel: "Cancel jobs", drop_webhooks: "Drop webhooks", delete: "Delete jobs", delete_user: "Delete a user" };

/** Returns the newest operations. There are none for a token that may not list them, or at a node of v0.13.0. */
export async function loadOperations() {
  try {
    return await get("operations");
  } catch (error) {
    if (error.status === 403 || error.status === 404) return { operations: [] };
    throw error;
  }
}

function covered({ job_id: job, filter, user_id: user, host }) {
  if (job) return ["job ", code(job)];
  if (filter) return code(filter);
  return user ? ["user ", code(user), host && [" at ", code(host)]] : "all jobs";
}

function withdraw(op) {
  openDialog({
    title: "Withdraw this operation?",
    text: "The nodes that have not applied it will keep these jobs, and run the unfinished ones. Nothing is undone.",
    fields: facts([["Action", labels[op.action] ?? op.action], ["Covers", covered(op)], ["Made", time(op.created_at)]]),
    submit: "Withdraw", danger: true,
    action: async () => {
      const { missing_nodes: missing } = await remove(`operations/${encodeURIComponent(op.operation_id)}`);
      return missing.length > 0 ? `Withdrawn, but not confirmed by ${missing.join(", ")}.` : "Withdrawn.";
    },
  });
}

const scopeOf = ({ scope, region }) => (scope === "fleet" ? "in all regions" : region && `in region ${region}`);

const columns = [
  { label: "Operation", kind: "wide", cell: (op) => [labels[op.action] ?? op.action, " ", covered(op), note(scopeOf(op))] },
  { label: "Made", cell: (op) => [time(op.created_at), note(op.operation_id)] },
  { label: "Waits for", cell: (op) => (op.waits_for.length > 0 ? op.waits_for.join(", ") : badge("applied", "good")) },
  {
    label: "", kind: "short",
    cell: (op) => h("button", { "data-key": `withdraw ${op.operation_id}`, onclick: () => withdraw(op) }, "Withdraw"),
  },
];

/** Returns the card of the stored operations, if there are any. */
export function operationsCard({ operations, next_cursor: more }) {
  return operations.length > 0 && card({
    title: "Stored operations",
    aside: muted("A node applies them when it returns, or takes jobs over."),
    footer: more && muted("These are the newest. aquifer operations lists all."),
  }, table(columns, operations, (op) => op.operation_id));
}
