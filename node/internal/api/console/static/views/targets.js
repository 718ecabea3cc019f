// The targets page: each target's pace and backlog, with pause, resume and limits.

import { actionButton, openDialog } from "../actions.js";
import { get, post, put } from "../api.js";
import { actions, card, empty, field, filters, heading, missingNodes, table } from "../components.js";
import { h } from "../dom.js";
import { count, plural, time } from "../format.js";
import { covered, fleetSwitch, inScope, scope } from "../scope.js";
import { noTargets, targetColumns, targetKey } from "./target-columns.js";

const maxRows = 50;

export const title = "Targets";

export const load = ({ parameters }) => get("targets", { scope: scope(), top: maxRows, contains: parameters.contains?.trim() });

export function view(report, { parameters }) {
  const { targets, total } = report;
  return [
    heading(title, `The servers that get jobs from ${covered(report)}.`, fleetSwitch(report)),
    missingNodes(report.missing_nodes),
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

const path = (host, action) => `targets/${encodeURIComponent(host)}/${action}`;

/** Pauses or resumes a host, and returns a message for the operator. */
export async function setPaused(host, paused, reach) {
  const [action, result] = paused ? ["pause", "Paused"] : ["resume", "Resumed"];
  const list = await post(`${path(host, action)}?scope=${reach}`);
  const regions = (list.other_regions ?? []).filter((r) => r.state === "unknown").map((r) => `region ${r.region}`);
  const missing = new Set([...(list.missing_nodes ?? []), ...regions]);
  if (missing.size > 0) throw new Error(`${result} ${host}, but ${[...missing].join(", ")} did not confirm it.`);
  return `${result} ${host} ${list.backends ? inScope(reach) : "on this node"}.`;
}

function buttons({ host, state, paused_nodes: pausedNodes, ordered }) {
  const toggle = (label, paused) => actionButton(label, () => setPaused(host, paused, scope()), { "aria-label": `${label} ${host}`, "data-key": "pause" });
  return actions(
    state !== "paused" && toggle("Pause", true),
    pausedNodes > 0 && toggle("Resume", false),
    h("button", { onclick: () => editLimits({ host, ordered }), "aria-label": `Limits of ${host}` }, "Limits"));
}

function editLimits(target) {
  const { rps, max_concurrent: maxConcurrent, until } = target.ordered ?? {};
  const number = (label, name, attributes) => field(label, { name, type: "number", min: 1, ...attributes });
  openDialog({
    title: `Limits of ${target.host}`,
    text: [`These limits override the configuration of each node ${inScope()}. Empty both limits to remove the override.`,
      until && ` The current override expires on ${time(until)}, and saving replaces that time.`],
    fields: [
      number("Requests per second", "rps", { value: rps, min: 0.001, step: "any", placeholder: "as configured" }),
      number("Concurrent requests", "max_concurrent", { value: maxConcurrent, placeholder: "as configured" }),
      number("Expires after, in seconds", "ttl_seconds", { placeholder: "never" }),
    ],
    submit: "Save limits",
    action: async (values) => {
      const limits = Object.entries(values).filter(([, value]) => value !== "").map(([name, value]) => [name, Number(value)]);
      const { missing_nodes: missing } = await put(`${path(target.host, "limits")}?scope=${scope()}`, Object.fromEntries(limits));
      if (missing) throw new Error(`Saved, but ${missing.join(", ")} did not confirm it.`);
      return limits.length > 0 ? `Changed the limits of ${target.host}.` : `Removed the override of ${target.host}.`;
    },
  });
}
