// The pools page: each pool's members with their capacity and reputation.

import { apiURL, get } from "../api.js";
import { badge, card, empty, heading, link, meter, missingNodes, muted, note, table } from "../components.js";
import { ago, count, plural, rate, shellWord } from "../format.js";
import { href } from "../router.js";
import { covered, scope } from "../scope.js";
import { maskURLs } from "../secrets.js";
import { stateBadge } from "./target-columns.js";

const maxPools = 20;
const maxMembers = 25;

export const title = "Pools";

/** Each node has the same members, but its own backlog. */
export async function load() {
  const [{ pools }, report] = await Promise.all([get("pools"), get("targets", { scope: scope(), contains: "pool@" })]);
  const sums = new Map(report.targets.map((target) => [target.host, target]));
  return { report, pools: pools.map((p) => ({ ...p, ...sums.get(`pool@${p.id}`) })) };
}

export function view({ pools, report }) {
  const listed = pools.length > maxPools ? pools.toSorted((a, b) => b.backlog - a.backlog).slice(0, maxPools) : pools;
  return [
    heading(title, `Groups of backends, with the jobs of ${covered(report)}. The rows are this node's view.`),
    missingNodes(report.missing_nodes),
    pools.length > 0 ? listed.map(pool) : empty("No pools", "A pool appears when a route has urls, or when a backend registers as its member:",
      `curl ${shellWord(apiURL("pools/gpu/members"))} -d '{\n  "member_id": "a", "capacity_rps": 10,\n  "address": "http://10.0.0.5:8000/generate"\n}'`),
    pools.length > maxPools && muted(`The ${maxPools} largest backlogs of ${count(pools.length)} pools.`),
  ];
}

function pool({ id, status, members, total_capacity_rps: capacity, backlog, in_flight: inFlight }) {
  const summary = [plural(members.length, "member"), capacity > 0 && rate(capacity), `${count(inFlight)} in flight`, `backlog ${count(backlog)}`]
    .filter(Boolean);
  const listed = members.length > maxMembers ? members.toSorted((a, b) => a.reputation - b.reputation).slice(0, maxMembers) : members;
  return card({
    title: id,
    aside: muted([status && status !== "running" && [stateBadge({ status }), " "], summary.join(" · ")]),
    footer: [link(href("jobs", { target: `pool@${id}` }), "Show jobs"),
      members.length > maxMembers && ` · Only the ${maxMembers} members with the lowest reputation are listed.`],
  }, members.length > 0 && table(memberColumns, listed, (member) => member.id));
}

const concurrency = (m) => `of ${count(m.max_concurrent)}${m.auto ? " (auto)" : ""}`;

function capacityOf(m) {
  if (m.static) return m.effective_rps > 0 ? rate(m.effective_rps) : muted("no rate limit");
  return [rate(m.effective_rps), note(`${rate(m.declared_rps)} declared`)];
}

const memberColumns = [
  { label: "Member", kind: "wide", cell: (m) => [m.id, m.failing && [" ", badge("failing", "bad")], !m.static && note(maskURLs(m.address))] },
  { label: "Reputation", kind: "short", cell: (m) => [meter(m.reputation, 1), `${Math.round(m.reputation * 100)}%`] },
  { label: "In flight", kind: "number", cell: (m) => [count(m.in_flight), m.max_concurrent > 0 && note(concurrency(m))] },
  { label: "Capacity", kind: "number", cell: capacityOf },
  { label: "Heartbeat", kind: "number", cell: (m) => (m.static ? muted("fixed list") : ago(m.heartbeat_age_ms)) },
];
