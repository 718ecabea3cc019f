// The columns of a table of targets, which the overview and the targets page share.

import { apiURL } from "../api.js";
import { badge, empty, link, muted, note } from "../components.js";
import { h } from "../dom.js";
import { count, plural, rate, shellWord } from "../format.js";
import { href } from "../router.js";
import { limitName, perMinute, timeToDrain } from "./bottleneck.js";

export const targetKey = (target) => target.target ?? target.host;

export const targetColumns = [
  { label: "Target", kind: "wide", cell: (t) => link(href("jobs", { target: t.host }), targetKey(t)) },
  { label: "State", kind: "short", cell: (t) => [stateBadge(t), breakerNote(t)] },
  { label: "Pace", kind: "number", cell: pace },
  { label: "In flight", kind: "number", cell: inFlight },
  { label: "Backlog", kind: "number", cell: (t) => [count(t.backlog), t.backlog > 0 && note(plural(t.active_queues, "queue"))] },
  { label: "Time to drain", kind: "number", cell: timeToDrain },
];

export const stateBadge = ({ status }) => badge(status, status.startsWith("paused") ? "warn" : undefined);

export const failureNote = (failures) => note(failures && `its last ${count(failures)} requests failed`);

/** Names a route or a pool. A report of the fleet lists it once for each region. */
export const inRegion = (name, region, report) => (region && report.scope === "fleet" ? `${name} in ${region}` : name);

const breakerNote = ({ breaker: { state, reason } }) =>
  state === "open" && note(`breaker open${reason ? `: ${reason.replaceAll("_", " ")}` : ""}`);

function inFlight({ in_flight: requests, max_concurrent: { total, effective } }) {
  return [count(requests), muted(` of ${count(total ?? effective)}`)];
}

const holds = { pool_empty: "pool", target_down: "target is down", retry_after: "Retry-After of all members" };

/** Shows the rate at which the waiting jobs start, and the limit that delays them. */
function pace({ bottleneck, rps, max_concurrent: slots }) {
  if (holds[rps.source]) return [rate(0), note(holds[rps.source])];
  if (!bottleneck) return muted("–");
  const known = bottleneck.rps && !bottleneck.wait_reason;
  const isRate = bottleneck.limit === "rps";
  return [known ? (isRate ? rate : perMinute)(bottleneck.rps) : muted("–"), note(limitName(bottleneck)),
    note(known && isRate && bottleneck.rps < rps.total && `part of ${rate(rps.total)}`),
    note(slots.reason && `auto: ${slots.reason}`)];
}

/** Shows the limits of a target or a route as the node words them. */
export const limitList = (limits = []) =>
  limits.map(({ summary, division = [] }) => h("div", { class: "limit" }, summary, division.map(note)));

export function noTargets() {
  const job = `"user_id": "ada", "idempotent_key": "first",\n  "method": "GET", "url": "${apiURL("health")}"`;
  return empty("No targets yet", "A target appears with its first job. This job uses the node itself as its target:",
    `curl ${shellWord(apiURL("jobs"))} -d ${shellWord(`{\n  ${job}\n}`)}`);
}
