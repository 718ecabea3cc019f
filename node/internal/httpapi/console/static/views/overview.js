// The overview: the node's rates and backlog, and its busiest targets.

import { get } from "../api.js";
import { chart } from "../chart.js";
import { card, heading, link, notice, table, tiles } from "../components.js";
import { h } from "../dom.js";
import { bytes, count, duration, plural, rate } from "../format.js";
import { href } from "../router.js";
import { samples } from "../samples.js";
import { noTargets, targetColumns, targetKey } from "./target-columns.js";

export const title = "Overview";

export async function load() {
  const [list, health] = await Promise.all([get("targets", { top: 5 }), get("health")]);
  return { ...list, health };
}

export function view({ targets, total, health }, { stats }) {
  const { acceptedRate, releasedRate } = samples.at(-1);
  const current = (perSecond) => (perSecond === undefined ? "–" : rate(perSecond < 10 ? Number(perSecond.toFixed(1)) : Math.round(perSecond)));
  return [
    heading(title, [location.host, `up ${duration(stats.time - stats.started_at)}`, ...resources(health.admission), ...copies(health.replication)].join(" · ")),
    stats.draining && notice("warn", "The node is shutting down.", "The node rejects new jobs."),
    replicationNotice(health.replication),
    tiles(
      ["Accepted", current(acceptedRate), `${count(stats.accepted)} since start`],
      ["Released", current(releasedRate), `${count(stats.released)} since start`],
      ["Failed", count(stats.failed), `and ${plural(stats.failed_attempts, "failed attempt")}`],
      ["Backlog", count(stats.backlog), stats.delayed > 0 ? `and ${count(stats.delayed)} delayed` : "unfinished jobs"],
      ["In flight", count(stats.in_flight), `${plural(stats.pending_webhooks, "webhook")} pending`]),
    h("div", { class: "columns three" },
      chart("Jobs per second", [
        { name: "accepted", label: "Accepted", field: "acceptedRate" },
        { name: "released", label: "Released", field: "releasedRate" },
      ], samples),
      chart("Backlog", [{ name: "backlog", label: "Unfinished jobs", field: "backlog" }], samples),
      chart("Failures per second", [
        { name: "failed-attempts", label: "Attempts", field: "failedAttemptRate" },
        { name: "failed-jobs", label: "Jobs", field: "failedRate" },
      ], samples)),
    targets.length === 0 ? noTargets() : card(
      { title: "Largest backlogs", aside: link(href("targets"), `All targets (${count(total)})`) },
      table(targetColumns, targets, targetKey)),
  ];
}

function resources({ memory_mb: memory, db_bytes: store }) {
  return memory === undefined ? [] : [`memory ${bytes(memory * 2 ** 20)}`, `store ${bytes(store)}`];
}

const copies = (replication) => (replication ? [`${plural(replication.jobs_without_copy, "job")} without a copy`] : []);

const replicationProblems = new Map([
  ["unavailable", "Valkey is unavailable."],
  ["full", "Valkey is full."],
  ["replicas_behind", "Too few of Valkey's replicas confirm writes."],
  ["evicting", "Valkey may evict copies. Set its maxmemory-policy to noeviction."],
  ["unverified", "Valkey denies INFO, so the node cannot check that it keeps copies."],
  ["superseded", "Another process has started with this node's ID."],
]);

function replicationNotice(replication) {
  const problem = replicationProblems.get(replication?.state);
  if (problem) {
    return notice("warn", "New jobs are not replicated.", problem);
  }
  const unreadable = replication?.unreadable_copies;
  return unreadable > 0 && notice("warn", `The node cannot read the copies of ${plural(unreadable, "job")}.`, "Check AQUIFER_REPLICATION_KEYS.");
}
