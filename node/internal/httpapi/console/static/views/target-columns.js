// The columns of a table of targets, which the overview and the targets page share.

import { apiURL } from "../api.js";
import { badge, empty, link, muted, note } from "../components.js";
import { compact, count, duration, plural, rate } from "../format.js";
import { href } from "../router.js";

export const targetKey = (target) => target.target ?? target.host;

export const targetColumns = [
  { label: "Target", kind: "wide", cell: (t) => link(href("jobs", { target: t.host }), targetKey(t)) },
  { label: "State", kind: "short", cell: (t) => [badge(state(t)), note(t.breaker.reason?.replaceAll("_", " "))] },
  { label: "Pace", kind: "number", cell: (t) => [rate(t.rps.effective), note(paceSource(t)), ...otherLimits(t).map(note)] },
  { label: "In flight", kind: "number", cell: (t) => [count(t.in_flight), muted(` of ${count(t.max_concurrent.effective)}`)] },
  { label: "Backlog", kind: "number", cell: (t) => [count(t.backlog), t.backlog > 0 && note(plural(t.active_queues, "queue"))] },
  { label: "Time to drain", kind: "number", cell: timeToDrain },
];

function state(target) {
  if (target.state === "paused") return "paused";
  if (target.rps.source === "pool_empty") return "no members";
  if (target.breaker.state === "open") return "breaker open";
  return target.backlog > 0 ? "running" : "idle";
}

function paceSource({ target, rps, ordered, shared }) {
  if (rps.source === "pool_empty") return "pool";
  if (rps.source === "retry_after") return "Retry-After of all members";
  if (rps.source !== "configured") return rps.stale ? `${rps.source}, expired` : rps.source;
  if (ordered?.rps) return "override";
  if (target?.startsWith("pool:")) return "pool";
  return shared?.nodes ? `shared by ${plural(shared.nodes, "node")}` : "configured";
}

/** Names the limits that can keep a target below its pace, apart from concurrency. */
function otherLimits({ cost_budget: budget, delayed_keys: delayedKeys }) {
  return [budget && `cost ${compact(budget.per_minute)}/min`, delayedKeys && `${plural(delayedKeys, "API key")} delayed`].filter(Boolean);
}

/** The backlog divided by the pace. The result is only a lower bound while another limit holds jobs back. */
function timeToDrain(target) {
  if (target.backlog === 0 || target.state === "paused" || target.rps.effective === 0) return muted("–");
  const heldBack = target.in_flight >= target.max_concurrent.effective || otherLimits(target).length > 0;
  return [duration(Math.max(target.backlog / target.rps.effective, 1) * 1000), heldBack && note("or longer")];
}

export function noTargets() {
  const job = `"user_id": "ada", "idempotent_key": "first",\n  "method": "GET", "url": "${apiURL("health")}"`;
  return empty("No targets yet", "A target appears with its first job. This job uses the node itself as its target:",
    `curl ${apiURL("jobs")} -d '{\n  ${job}\n}'`);
}
