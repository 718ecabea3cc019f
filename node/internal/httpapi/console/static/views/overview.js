// The overview: the node's rates, and the backlog and the busiest targets of its region or the fleet.

import { get } from "../api.js";
import { chart } from "../chart.js";
import { card, heading, link, missingNodes, notice, table, tiles } from "../components.js";
import { h } from "../dom.js";
import { bytes, count, duration, plural, rate } from "../format.js";
import { href } from "../router.js";
import { loadHistory, samples } from "../samples.js";
import { covered, fleetSwitch, scope } from "../scope.js";
import { faultNotices, refreshFaults } from "./faults.js";
import { noTargets, targetColumns, targetKey } from "./target-columns.js";
import { load as loadTraffic, overloadNotices } from "./traffic.js";

export const title = "Overview";

const maxGapMS = 10_000; // a hidden tab or a sleeping computer misses samples
const ranges = [{ label: "5 min", minutes: "5" }, { label: "15 min", minutes: "15" }, { label: "1 h" }];

const trafficMS = 5000;
const traffic = { report: null, askedAt: 0 };

/** Updates the report in the background, because it waits for all nodes of the cluster. */
function refreshTraffic() {
  if (Date.now() - traffic.askedAt < trafficMS) return;
  traffic.askedAt = Date.now();
  loadTraffic().then(({ report }) => { traffic.report = report; }, () => { traffic.report = null; });
}

export async function load(_, last) {
  const hasSamples = last && Date.now() - last.loadedAt < maxGapMS;
  const [list, sums, health] = await Promise.all([
    get("targets", { scope: scope(), top: 5 }), get("stats", { scope: scope() }), get("health"), hasSamples || loadHistory(),
  ]);
  refreshTraffic();
  refreshFaults();
  return { ...list, sums, health, loadedAt: Date.now() };
}

export function view({ targets, total, sums, health }, { stats, parameters }) {
  const range = ranges.find(({ minutes }) => minutes === parameters.minutes) ?? ranges.at(-1);
  const charted = range.minutes ? samples.filter((sample) => sample.time >= stats.time - range.minutes * 60_000) : samples;
  const { acceptedRate, releasedRate } = samples.at(-1);
  const current = (perSecond) => (perSecond === undefined ? "–" : rate(perSecond < 10 ? Number(perSecond.toFixed(1)) : Math.round(perSecond)));
  const [here, onAll] = covered(sums) === "this node" ? ["", ""] : [" on this node", ` on ${covered(sums)}`];
  return [
    heading(title, [location.host, `up ${duration(stats.time - stats.started_at)}`, ...resources(health.admission), ...copies(health.replication)].join(" · "),
      fleetSwitch(sums),
      ranges.map((r) => h("a", { class: "button", href: href("", { minutes: r.minutes }), "aria-current": r === range && "true" }, r.label))),
    stats.draining && notice("warn", "The node is shutting down.", "The node rejects new jobs."),
    faultNotices(),
    missingNodes(sums.missing_nodes),
    overloadNotices(traffic.report),
    replicationNotice(health.replication),
    tiles(
      ["Accepted", current(acceptedRate), `${count(stats.accepted)} since start${here}`],
      ["Released", current(releasedRate), `${count(stats.released)} since start${here}`],
      ["Failed", count(stats.failed), `and ${plural(stats.failed_attempts, "failed attempt")}${here}`],
      ["Backlog", count(sums.backlog), `${sums.delayed > 0 ? `and ${count(sums.delayed)} delayed` : "unfinished jobs"}${onAll}`],
      ["In flight", count(sums.in_flight), `${plural(sums.pending_webhooks, "webhook")} pending${onAll}`]),
    h("div", { class: "columns three" },
      chart(`Jobs per second${here}`, [
        { name: "accepted", label: "Accepted", field: "acceptedRate" },
        { name: "released", label: "Released", field: "releasedRate" },
      ], charted),
      chart(`Backlog${here}`, [{ name: "backlog", label: "Unfinished jobs", field: "backlog" }], charted),
      chart(`Failures per second${here}`, [
        { name: "failed-attempts", label: "Attempts", field: "failedAttemptRate" },
        { name: "failed-jobs", label: "Jobs", field: "failedRate" },
      ], charted)),
    targets.length === 0 ? noTargets() : card(
      { title: `Largest backlogs${onAll}`, aside: link(href("targets"), `All targets (${count(total)})`) },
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
