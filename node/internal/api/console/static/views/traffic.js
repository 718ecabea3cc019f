// The traffic page: the state of each busy route, and the kinds of request and the clients that take its backends' time.

import { get } from "../api.js";
import { chart, stackedChart } from "../chart.js";
import { card, empty, heading, meter, missingNodes, muted, notice, table } from "../components.js";
import { h } from "../dom.js";
import { compact, count, elapsed, percent, visible } from "../format.js";
import { inScope, scope } from "../scope.js";

export const title = "Traffic";

const intervalMS = 10_000;
const chartedKinds = 5;
const shownKinds = 6;
const shownClients = 3;

/** Returns the report of the scope's routes, or null without an admin token. */
export async function load() {
  const reach = scope();
  try {
    return { report: await get("traffic", { scope: reach }), scope: reach };
  } catch (error) {
    if (error.status !== 403) throw error;
    return { report: null };
  }
}

const isTroubled = (r) => Boolean(r.overloaded_since || r.down || r.failing);

export function view({ report, scope: reach }, { stats }) {
  const top = heading(title, `The requests to the routes of all nodes ${inScope(reach)}, in the last five minutes.`);
  if (!report) return [top, empty("This page needs an admin token", "It names the kinds of request and the clients of all users.")];
  const routes = report.routes.toSorted((a, b) => isTroubled(b) - isTroubled(a));
  return [top, missingNodes(report.missing_nodes),
    routes.length === 0 ? empty("No requests", "No route has had a request in the last five minutes.") : routes.map((r) => route(r, stats.time))];
}

function route(r, now) {
  const clients = [["Agent", r.agents], ["Network", r.networks], ["User", r.users]]
    .flatMap(([sort, rows]) => rows.slice(0, shownClients).map((row) => ({ ...row, sort })));
  return h("div", { class: "route-traffic", "data-key": `${r.name} ${r.region}` },
    notice(isTroubled(r) ? "bad" : "good", r.region ? `In ${r.region}, route` : "Route", visible(r.summary)),
    r.history.length > 0 && [
      charts(r, now),
      card({ title: "Top clients" }, table(columns("Client", r.total), clients, (row) => `${row.sort} ${row.name}`)),
      card({ title: "Top kinds of request" }, table(columns("Kind", r.total), r.kinds.slice(0, shownKinds), (row) => row.name))]);
}

const demand = (counts) => counts.backend_seconds + counts.unsent_seconds;
const answered = (counts) => counts.requests - counts.gave_up - counts.rejected;
const meanWaitMS = (counts) => (1000 * counts.wait_seconds) / answered(counts);
const axisTime = (ms) => (ms < 1000 ? `${compact(ms)} ms` : `${compact(ms / 1000)} s`);

function charts({ kinds, history }, now) {
  const named = kinds.slice(0, chartedKinds).map(({ name }, i) => ({ name: `kind-${i}`, label: visible(name), field: i, kind: name }));
  const samples = history.map((interval) => sampleOf(interval, named, now));
  return h("div", { class: "columns three" },
    stackedChart("Requests at the backend, by kind", [...named, { name: "kind-other", label: "Other", field: "other" }], samples, intervalMS),
    chart("Mean wait", [
      { name: "backlog", label: "All requests", field: "wait" },
      { name: "released", label: "Pages in browsers", field: "visitWait" },
    ], samples, axisTime),
    chart("Clients that give up, per second", [
      { name: "failed-jobs", label: "All requests", field: "gaveUp" },
      { name: "released", label: "Pages in browsers", field: "visitsGaveUp" },
    ], samples));
}

/** The backend seconds of each second are the mean number of requests at the backend. */
function sampleOf(interval, named, now) {
  const seconds = Math.min(Math.max(now - interval.time, 1000), intervalMS) / 1000;
  const sample = { time: interval.time, other: interval.backend_seconds / seconds, gaveUp: interval.gave_up / seconds };
  for (const { field, kind } of named) {
    sample[field] = (Object.hasOwn(interval.kinds, kind) ? interval.kinds[kind] : 0) / seconds;
    sample.other = Math.max(sample.other - sample[field], 0);
  }
  if (answered(interval) > 0) sample.wait = meanWaitMS(interval);
  if (answered(interval.visits) > 0) sample.visitWait = meanWaitMS(interval.visits);
  if (interval.visits.requests > 0) sample.visitsGaveUp = interval.visits.gave_up / seconds;
  return sample;
}

const share = (part, whole) => [meter(part, whole), percent(part / (whole || 1))];

const columns = (label, total) => [
  { label, kind: "wide", cell: (row) => [row.sort && muted(`${row.sort} `), visible(row.name)] },
  { label: "Backend time", kind: "short", cell: (row) => share(row.backend_seconds, total.backend_seconds) },
  { label: "Demand", kind: "number", cell: (row) => percent(demand(row) / (demand(total) || 1)) },
  { label: "Requests", kind: "number", cell: (row) => count(row.requests) },
  { label: "Failed", kind: "number", cell: ({ failed = 0, refused = 0 }) => count(failed + refused) },
  { label: "Cost", kind: "number", cell: (row) => (row.sent > 0 ? elapsed((1000 * row.backend_seconds) / row.sent) : muted("–")) },
  { label: "Wait", kind: "number", cell: (row) => (answered(row) > 0 ? elapsed(meanWaitMS(row)) : muted("–")) },
  { label: "Gave up", kind: "number", cell: (row) => count(row.gave_up) },
];
