// The overview: what is wrong, the rates, the backlog and the busiest targets of this region or of the fleet.

import { get } from "../api.js";
import { chart } from "../chart.js";
import { card, heading, link, missingNodes, notice, table, tiles } from "../components.js";
import { h } from "../dom.js";
import { bytes, count, duration, plural, rate } from "../format.js";
import { href } from "../router.js";
import { addReport, samplesOf } from "../samples.js";
import { covered, scope } from "../scope.js";
import { faultNotices, isAllClear, refreshFaults } from "./faults.js";
import { noTargets, targetColumns, targetKey } from "./target-columns.js";

export const title = "Overview";

const maxGapMS = 10_000; // a hidden tab or a sleeping computer misses samples
const ranges = [{ label: "5 min", minutes: "5" }, { label: "15 min", minutes: "15" }, { label: "1 h" }];

export async function load(_, last) {
  const reach = { scope: scope() };
  const isBack = (name) => !last.report.missing_nodes?.includes(name);
  const continues = last?.report.scope === reach.scope && Date.now() - last.loadedAt < maxGapMS &&
    !(last.withoutHistory.some(isBack) && Date.now() - last.historyAt > maxGapMS);
  const [list, report, health, history] = await Promise.all([
    get("targets", { ...reach, top: 5 }), get("stats", reach), get("health"), !continues && get("stats/history", reach),
  ]);
  refreshFaults(reach.scope);
  const samples = addReport(history ? samplesOf(history) : last.samples, report);
  const withoutHistory = history ? history.missing_nodes ?? [] : last.withoutHistory;
  return { ...list, report, health, samples, withoutHistory, historyAt: history ? Date.now() : last.historyAt, loadedAt: Date.now() };
}

export function view({ targets, total, report, health, samples, withoutHistory }, { stats, parameters }) {
  const range = ranges.find(({ minutes }) => minutes === parameters.minutes) ?? ranges.at(-1);
  const charted = range.minutes ? samples.filter((s) => s.time >= report.time - range.minutes * 60_000) : samples;
  const { acceptedRate, releasedRate } = samples.findLast((sample) => "acceptedRate" in sample) ?? {};
  const current = (perSecond) => (perSecond === undefined ? "–" : rate(perSecond < 10 ? Number(perSecond.toFixed(1)) : Math.round(perSecond)));
  const { sums, delayed } = report;
  const thisNode = [location.host, `up ${duration(stats.time - stats.started_at)}`,
    ...resources(health.admission), ...copies(health.replication), isAllClear(report.scope) && "no faults in the fleet"]
    .filter(Boolean).join(" · ");
  const alone = covered(report) === "this node";
  return [
    heading(alone ? title : `${title} of ${covered(report)}`, alone ? thisNode : `This node: ${thisNode}`,
      ranges.map((r) => h("a", { class: "button", href: href("", { minutes: r.minutes }), "aria-current": r === range && "true" }, r.label))),
    stats.draining && notice("warn", "The node is shutting down.", "The node rejects new jobs."),
    faultNotices(report.scope),
    missingNodes(report.missing_nodes),
    historyNotice(report, withoutHistory),
    tiles(
      ["Accepted", current(acceptedRate), `${count(sums.accepted)} since start`],
      ["Released", current(releasedRate), `${count(sums.released)} since start`],
      ["Failed", count(sums.failed), `and ${plural(sums.failed_attempts, "failed attempt")}`],
      ["Backlog", count(report.backlog), delayed > 0 ? `and ${count(delayed)} delayed` : "unfinished jobs"],
      ["In flight", count(report.in_flight), `${plural(report.pending_webhooks, "webhook")} pending`]),
    h("div", { class: "columns three" },
      chart("Jobs per second", [
        { name: "accepted", label: "Accepted", field: "acceptedRate" },
        { name: "released", label: "Released", field: "releasedRate" },
      ], charted),
      chart("Backlog", [{ name: "backlog", label: "Unfinished jobs", field: "backlog" }], charted),
      chart("Failures per second", [
        { name: "failed-attempts", label: "Attempts", field: "failedAttemptRate" },
        { name: "failed-jobs", label: "Jobs", field: "failedRate" },
      ], charted)),
    targets.length === 0 ? noTargets() : card(
      { title: "Largest backlogs", aside: link(href("targets"), `All targets (${count(total)})`) },
      table(targetColumns, targets, targetKey)),
  ];
}

/** Names the nodes and regions that report now, but whose past the charts lack. */
function historyNotice({ missing_nodes: missing = [] }, withoutHistory) {
  const names = withoutHistory.filter((name) => !missing.includes(name));
  return names.length > 0 && notice("warn", "The charts are incomplete.", `They lack the history of ${names.join(", ")}.`);
}

function resources({ memory_mb: memory, db_bytes: store }) {
  return memory === undefined ? [] : [`memory ${bytes(memory * 2 ** 20)}`, `store ${bytes(store)}`];
}

function copies(replication) {
  if (!replication) return [];
  const { state, holder, jobs_without_copy: uncopied } = replication;
  return [state === "ok" ? `copies at ${holder ?? "Valkey"}` : "new jobs get no copy", `${plural(uncopied, "job")} without a copy`];
}
