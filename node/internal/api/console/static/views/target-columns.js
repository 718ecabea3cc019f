// The columns of a table of targets, which the overview and the targets page share.

import { apiURL } from "../api.js";
import { badge, empty, link, muted, note } from "../components.js";
import { compact, count, plural, rate, shellWord } from "../format.js";
import { href } from "../router.js";
import { limitName, perMinute, timeToDrain } from "./bottleneck.js";

export const targetKey = (target) => target.target ?? target.host;

export const targetColumns = [
  { label: "Target", kind: "wide", cell: (t) => link(href("jobs", { target: t.host }), targetKey(t)) },
  { label: "State", kind: "short", cell: (t) => [stateBadge(t), breakerNote(t)] },
  { label: "Pace", kind: "number", cell: pace },
  { label: "In flight", kind: "number", cell: (t) => [count(t.in_flight), muted(` of ${count(t.max_concurrent.effective)}`)] },
  { label: "Backlog", kind: "number", cell: (t) => [count(t.backlog), t.backlog > 0 && note(plural(t.active_queues, "queue"))] },
  { label: "Time to drain", kind: "number", cell: timeToDrain },
];

export const stateBadge = ({ status }) => badge(status, status.startsWith("paused") ? "warn" : undefined);

const breakerNote = ({ breaker: { state, reason } }) =>
  state === "open" && note(`breaker open${reason ? `: ${reason.replaceAll("_", " ")}` : ""}`);

function paceSource({ target, rps, ordered, shared }) {
  if (rps.source === "pool_empty") return "pool";
  if (rps.source === "target_down") return "target is down";
  if (rps.source === "retry_after") return "Retry-After of all members";
  if (rps.source !== "configured") return rps.stale ? `${rps.source}, expired` : rps.source;
  const isTotal = shared?.rps && ["region", "fleet"].includes(ordered?.scope);
  if (ordered?.rps) return isTotal ? `override, ${rate(ordered.rps)} for the ${ordered.scope}` : "override";
  if (target?.startsWith("pool:")) return "pool";
  if (shared?.nodes) return `shared by ${plural(shared.nodes, "node")}`;
  return rps.default ? "default" : "configured";
}

/** Shows the limit that binds now, and otherwise the target's rate with the limits that can keep it lower. */
function pace(target) {
  const { bottleneck, rps, cost_budget: budget } = target;
  const notes = (...texts) => texts.map(note);
  const cost = budget && `cost ${compact(budget.per_minute)}/min`;
  const reason = bottleneck?.wait_reason ?? bottleneck?.limit;
  if (!reason || reason === "rps" || rps.effective === 0) {
    const mayLearn = target.learn_limits && rps.effective > 0 && bottleneck?.limit !== "rps";
    // Plain jobs keep their default rate at the host of a route.
    const binding = reason === "rps" && bottleneck.rps ? Math.min(bottleneck.rps, rps.effective) : rps.effective;
    return [rate(binding), notes(paceSource(target), cost, mayLearn && "or a learned limit")];
  }
  return [bottleneck.rps && !bottleneck.wait_reason ? perMinute(bottleneck.rps) : muted("–"),
    notes(limitName(bottleneck), target.max_concurrent.reason && `auto: ${target.max_concurrent.reason}`, cost,
      `ceiling ${rate(rps.effective)}, ${paceSource(target)}`)];
}

export function noTargets() {
  const job = `"user_id": "ada", "idempotent_key": "first",\n  "method": "GET", "url": "${apiURL("health")}"`;
  return empty("No targets yet", "A target appears with its first job. This job uses the node itself as its target:",
    `curl ${shellWord(apiURL("jobs"))} -d ${shellWord(`{\n  ${job}\n}`)}`);
}
