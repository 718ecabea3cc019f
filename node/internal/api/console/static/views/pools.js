// The pools page: each pool's members with their capacity and reputation.

import { openDialog } from "../actions.js";
import { apiURL, get, remove } from "../api.js";
import { actions, badge, card, empty, heading, link, meter, missingNodes, muted, note, table } from "../components.js";
import { h } from "../dom.js";
import { ago, count, plural, rate, shellWord } from "../format.js";
import { href } from "../router.js";
import { covered, scope } from "../scope.js";
import { maskURLs } from "../secrets.js";
import { failureNote, inRegion, stateBadge } from "./target-columns.js";

const maxPools = 20;
const maxMembers = 25;

export const title = "Pools";

export async function load() {
  const asked = { scope: scope() };
  const [report, { targets }] = await Promise.all([
    get("pools", asked), get("targets", { ...asked, contains: "pool@" })]);
  const statuses = new Map(targets.map(({ host, status }) => [host, status]));
  return { ...report, pools: report.pools.map((p) => ({ ...p, status: statuses.get(`pool@${p.id}`) })) };
}

export function view(report) {
  const { pools } = report;
  const listed = pools.length > maxPools ? pools.toSorted((a, b) => b.backlog - a.backlog).slice(0, maxPools) : pools;
  return [
    heading(title, [`Groups of backends, with the jobs of ${covered(report)}.`,
      report.nodes > 1 && " A member has the lowest reputation that a node gives it."]),
    missingNodes(report.missing_nodes),
    pools.length > 0 ? listed.map((p) => pool(p, report)) : empty("No pools", "A pool appears when a route has urls, or when a backend registers as its member:",
      `curl ${shellWord(apiURL("pools/gpu/members"))} -d '{\n  "member_id": "a", "capacity_rps": 10,\n  "address": "http://10.0.0.5:8000/generate"\n}'`),
    pools.length > maxPools && muted(`The ${maxPools} largest backlogs of ${count(pools.length)} pools.`),
  ];
}

function pool({ id, region, status, members, total_capacity_rps: capacity, backlog, in_flight: inFlight }, report) {
  const removable = region === report.region && members.some((m) => !m.static); // a removal stays in its region
  const buttons = { label: "Actions", kind: "number wide", cell: (m) => !m.static && removeButton(id, m.id) };
  const summary = [plural(members.length, "member"), capacity > 0 && rate(capacity), `${count(inFlight)} in flight`, `backlog ${count(backlog)}`]
    .filter(Boolean);
  const listed = members.length > maxMembers ? members.toSorted((a, b) => a.reputation - b.reputation).slice(0, maxMembers) : members;
  return card({
    title: inRegion(id, region, report),
    aside: muted([status && status !== "running" && [stateBadge({ status }), " "], summary.join(" · ")]),
    footer: [link(href("jobs", { target: `pool@${id}` }), "Show jobs"),
      members.length > maxMembers && ` · Only the ${maxMembers} members with the lowest reputation are listed.`],
  }, members.length > 0 && table(removable ? [...memberColumns, buttons] : memberColumns, listed, (member) => member.id));
}

function removeButton(poolID, member) {
  const onclick = () => openDialog({
    title: `Remove ${member} from the pool ${poolID}?`,
    text: "It gets no new requests from this region. If it still runs, its next heartbeat adds it again.",
    submit: "Remove the member",
    danger: true,
    action: () => remove(`pools/${encodeURIComponent(poolID)}/members/${encodeURIComponent(member)}`)
      .then(() => `Removed ${member} from the pool ${poolID}.`),
  });
  return actions(h("button", { onclick, "aria-label": `Remove ${member} from ${poolID}` }, "Remove"));
}

function memberName({ id, failing, recent_failures: failures, static: listed, address }) {
  return [id, (failing || failures > 0) && [" ", badge(failing ? "failing" : "errors", "bad")], failureNote(failures),
    !listed && note(maskURLs(address))];
}

function concurrency({ auto, max_concurrent: current, declared_max_concurrent: total }) {
  return auto ? `of ${count(current)} (auto)` : `of ${count(total ?? current)}`;
}

function capacityOf(m) {
  if (m.static) return m.effective_rps > 0 ? rate(m.effective_rps) : muted("no rate limit");
  return [rate(m.effective_rps), note(`${rate(m.declared_rps)} declared`)];
}

const memberColumns = [
  { label: "Member", kind: "wide", cell: memberName },
  { label: "Reputation", kind: "short", cell: (m) => [meter(m.reputation, 1), `${Math.round(m.reputation * 100)}%`] },
  { label: "In flight", kind: "number", cell: (m) => [count(m.in_flight), m.max_concurrent > 0 && note(concurrency(m))] },
  { label: "Capacity", kind: "number", cell: capacityOf },
  { label: "Heartbeat", kind: "number", cell: (m) => (m.static ? muted("fixed list") : ago(m.heartbeat_age_ms)) },
];
