// The targets page: each target's pace and backlog, with pause, resume and limits.

import { actionButton, openDialog, steady } from "../actions.js";
import { get, nodeTime, post, put, query } from "../api.js";
import { actions, card, empty, field, filters, heading, missingNodes, muted, note, table } from "../components.js";
import { h } from "../dom.js";
import { compact, count, plural, rate, time } from "../format.js";
import { covered, inScope, scope } from "../scope.js";
import { limitList, noTargets, targetColumns, targetKey } from "./target-columns.js";

const maxRows = 50;

export const title = "Targets";

export const load = ({ parameters }) => get("targets", { scope: scope(), top: maxRows, contains: parameters.contains?.trim() });

export function view(report, { parameters }) {
  const { targets } = report;
  return [
    heading(title, `The servers that get jobs from ${covered(report)}.`),
    missingNodes(report.missing_nodes),
    filters("targets", field("Name contains", { name: "contains", type: "search", value: parameters.contains ?? "" })),
    targets.length > 0 ? list(report)
      : parameters.contains ? empty("No target matches", "The node lists a target until it has been idle for an hour or more.")
      : noTargets(),
  ];
}

function list(report) {
  const { targets, total } = report;
  // The rows are sorted by name, so that a button does not move away under the pointer when backlogs change.
  const rows = steady("targets", targets.toSorted((a, b) => targetKey(a).localeCompare(targetKey(b))), targetKey);
  const footer = total > rows.length
    ? `The ${rows.length} largest backlogs of ${count(total)} targets. Search to find the others.`
    : plural(total, "target");
  const columns = [...targetColumns, { label: "Limits", kind: "wide", cell: limits },
    { label: "Actions", kind: "number wide", cell: (t) => buttons(t, report) }];
  return card({ footer }, table(columns, rows, targetKey));
}

function limits({ limits: all, cost_budget: budget, learn_limits: learns, shared }) {
  return [all ? limitList(all) : muted("not reported"),
    note(budget && `cost ${compact(budget.per_minute)}/min${shared ? " as one node's part" : ""}`),
    note(learns && "also follows the quotas that the target reports")];
}

const path = (host, action) => `targets/${encodeURIComponent(host)}/${action}`;

/** Pauses or resumes a backend of a route, or without a route only a host. */
export const setPaused = (name, paused, { scope: reach, route }) =>
  post(path(name, paused ? "pause" : "resume") + query({ scope: reach, route, only: !route && "host" }));

/** The buttons keep the scope of the report on the screen, also while that of another one is loading. */
function buttons(target, report) {
  const { host, state, paused_nodes: pausedNodes } = target;
  const toggle = (label, paused) => actionButton(label, () => setPaused(host, paused, { scope: report.scope }),
    { "aria-label": `${label} ${host}`, "data-key": "pause" });
  return actions(
    state !== "paused" && toggle("Pause", true),
    pausedNodes > 0 && toggle("Resume", false),
    h("button", { onclick: () => editLimits(target, report), "aria-label": `Limits of ${host}` }, "Limits"));
}

const limitLabels = { rps: "Requests per second", max_concurrent: "Concurrent requests", ttl_seconds: "Expires after, in seconds" };

function describeOverride({ rps, max_concurrent: slots, until, nodes, scope: reach }, all) {
  const parts = [rps && rate(rps), slots && `${count(slots)} at once`, until && `until ${time(until)}`,
    reach ? `a total for the ${reach}` : "for each node"];
  return h("p", {}, `${count(nodes)} of ${plural(all, "node")}: ${parts.filter(Boolean).join(", ")}`);
}

/** Opens the form for the limits of a host, which may have had no work yet. */
export async function editLimitsOf(host, reach) {
  const report = await get("targets", { scope: reach, contains: host });
  editLimits(report.targets.find((t) => t.host === host) ?? { host }, report);
}

/** The form starts with the override that all nodes have. It replaces any others only with the operator's consent. */
function editLimits({ host, overrides = [] }, { scope: reach, nodes, missing_nodes: missing }) {
  const differ = overrides.some((o) => o.nodes < nodes) || Boolean(missing);
  const { rps, max_concurrent: slots, until } = (!differ && overrides[0]) || {};
  const left = until && Math.max(Math.round((until - nodeTime()) / 1000), 1);
  const number = (name, attributes) => field(limitLabels[name], { name, type: "number", min: 1, ...attributes });
  openDialog({
    title: `Limits of ${host}`,
    text: `These limits override the configuration, and cover all requests to the host ${inScope(reach)} together. `
      + `${nodes > 1 ? "For a loopback address, each node gets them in full, unless the YAML file shares its limits. " : ""}Empty all fields to remove the override.`,
    fields: [
      number("rps", { value: rps, min: 0.001, step: "any", placeholder: "as configured" }),
      number("max_concurrent", { value: slots, placeholder: "as configured" }),
      number("ttl_seconds", { value: left, placeholder: "never" }),
      differ && [overrides.map((o) => describeOverride(o, nodes)), missing && h("p", {}, `Not known: ${missing.join(", ")}`),
        h("label", {}, h("span", {}, h("input", { type: "checkbox", name: "replace", required: true }), " Replace these overrides"))],
    ],
    submit: "Save limits",
    action: (values) => {
      const limits = Object.keys(limitLabels).filter((name) => values[name]).map((name) => [name, Number(values[name])]);
      return put(path(host, "limits") + query({ scope: reach }), Object.fromEntries(limits)).catch((error) => {
        error.message = error.message.replace(/\b(rps|max_concurrent|ttl_seconds)\b/g, (name) => `"${limitLabels[name]}"`);
        throw error;
      });
    },
  });
}
