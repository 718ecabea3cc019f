// The targets page: each target's pace and backlog, with pause, resume and limits.

import { actionButton, openDialog } from "../actions.js";
import { get, post, put } from "../api.js";
import { actions, card, empty, field, filters, heading, table } from "../components.js";
import { h } from "../dom.js";
import { count, plural, time } from "../format.js";
import { noTargets, targetColumns, targetKey } from "./target-columns.js";

const maxRows = 50;

export const title = "Targets";

export const load = ({ parameters }) => get("targets", { top: maxRows, contains: parameters.contains?.trim() });

export function view({ targets, total }, { parameters }) {
  return [
    heading(title, "The servers that this node sends jobs to."),
    filters("targets", field("Name contains", { name: "contains", type: "search", value: parameters.contains ?? "" })),
    targets.length > 0 ? list(targets, total)
      : parameters.contains ? empty("No target matches", "The node lists a target until it has been idle for an hour or more.")
      : noTargets(),
  ];
}

function list(targets, total) {
  // The rows are sorted by name, so that a button does not move away under the pointer when backlogs change.
  const rows = targets.toSorted((a, b) => targetKey(a).localeCompare(targetKey(b)));
  const footer = total > rows.length
    ? `The ${rows.length} largest backlogs of ${count(total)} targets. Search to find the others.`
    : plural(total, "target");
  return card({ footer }, table([...targetColumns, { label: "Actions", kind: "number wide", cell: buttons }], rows, targetKey));
}

const path = (target, action) => `targets/${encodeURIComponent(target.host)}/${action}`;

function buttons(target) {
  const [label, action, result] = target.state === "paused" ? ["Resume", "resume", "Resumed"] : ["Pause", "pause", "Paused"];
  const toggle = async () => {
    const list = await post(`${path(target, action)}?scope=region`);
    const regions = (list.other_regions ?? []).filter((r) => r.state === "unknown").map((r) => `region ${r.region}`);
    const missing = [...(list.missing_nodes ?? []), ...new Set(regions)];
    if (missing.length > 0) throw new Error(`${result} ${target.host}, but ${missing.join(", ")} did not confirm it.`);
    return `${result} ${target.host} ${list.backends ? "in this region" : "on this node"}.`;
  };
  return actions(
    actionButton(label, toggle, { "aria-label": `${label} ${target.host}` }),
    h("button", { onclick: () => editLimits(target), "aria-label": `Limits of ${target.host}` }, "Limits"));
}

function editLimits(target) {
  const { rps, max_concurrent: maxConcurrent, until } = target.ordered ?? {};
  const number = (label, name, attributes) => field(label, { name, type: "number", min: 1, ...attributes });
  openDialog({
    title: `Limits of ${target.host}`,
    text: ["These limits override the configuration on this node. Empty both limits to remove the override.",
      until && ` The current override expires on ${time(until)}, and saving replaces that time.`],
    fields: [
      number("Requests per second", "rps", { value: rps, min: 0.001, step: "any", placeholder: "as configured" }),
      number("Concurrent requests", "max_concurrent", { value: maxConcurrent, placeholder: "as configured" }),
      number("Expires after, in seconds", "ttl_seconds", { placeholder: "never" }),
    ],
    submit: "Save limits",
    action: async (values) => {
      const limits = Object.entries(values).filter(([, value]) => value !== "").map(([name, value]) => [name, Number(value)]);
      await put(path(target, "limits"), Object.fromEntries(limits));
      return limits.length > 0 ? `Changed the limits of ${target.host}.` : `Removed the override of ${target.host}.`;
    },
  });
}
