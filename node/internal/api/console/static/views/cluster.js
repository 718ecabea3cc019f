// The cluster page: the nodes of a scope, with their jobs and the second copies of those.

import { get } from "../api.js";
import { actions, badge, card, empty, heading, link, meter, muted, note, notice, table, tiles } from "../components.js";
import { count, plural, time } from "../format.js";
import { scope } from "../scope.js";
import { maskURLs } from "../secrets.js";
import { faultNotices, healthOf, refreshFaults } from "./faults.js";
import { absentNodeButtons, forgetButton, heldJobButtons, reloadButton } from "./fleet-actions.js";
import { loadOperations, operationsCard } from "./operations.js";

const defaultCapacity = 100;

export const title = "Cluster";

export async function load() {
  const reach = scope();
  refreshFaults(reach);
  const [{ cluster, regions, names_hidden: hidden }, stored] = await Promise.all([get("health"), loadOperations()]);
  if (hidden) await get("fleet/health"); // fails with the reason why this token sees no nodes
  return { cluster, region: regions?.self ?? "", stored, scope: reach };
}

/** Returns the nodes of the fleet's report, which also has the ones that have left. Until it arrives, the members stand in. */
function nodesOf({ cluster, region, scope: reach }) {
  const members = cluster?.nodes ?? [];
  const { regions, seen_from: self = cluster?.self.id } = healthOf(reach);
  const reported = regions?.filter(({ name }) => reach === "fleet" || name === region)
    .flatMap(({ name, nodes }) => nodes.map((node) => ({ ...node, region: name })));
  return (reported ?? members.map((member) => ({ state: "unknown", ...member, region })))
    .map((node) => ({ ...node, isSelf: node.id === self, member: members.find(({ id }) => id === node.id) }));
}

export function view(data) {
  const { cluster, stored, scope: reach } = data;
  const nodes = nodesOf(data);
  const self = nodes.find((node) => node.isSelf);
  const top = [
    heading(title, `The nodes of ${reach === "fleet" ? "all regions" : "this region"}. Each node owns the jobs of some users.`,
      self?.held_jobs > 0 && heldJobButtons(self.held_jobs), reloadButton()),
    faultNotices(reach, "paused", "node"),
  ];
  if (!cluster && nodes.length <= 1) {
    return [top, empty("This node runs alone", "A cluster spreads users over several nodes. See docs/operate/cluster.md for the settings, which begin with:",
      "AQUIFER_CLUSTER_ENABLED=true"), operationsCard(stored)];
  }
  const unreachable = nodes.filter(({ state }) => state === "down" || state === "unknown");
  return [
    top,
    cluster?.unsettled && notice("warn", "The membership is not settled:", cluster.unsettled),
    cluster?.stale_since && notice("warn", "The membership is stale.", `The last update arrived on ${time(cluster.stale_since)}.`),
    tiles(
      ["Members", count(nodes.length), cluster && `membership: ${cluster.provider}`],
      ["Unreachable", healthOf(reach).regions ? count(unreachable.length) : "–", "do not respond"],
      countsUsers(cluster)
        ? ["Active users", count(cluster.active_users), "on this node"]
        : ["Active users", "–", "not counted with static membership"]),
    card({}, table(columns(data), nodes, (node) => node.id)),
    operationsCard(stored),
  ];
}

const countsUsers = (cluster) => Boolean(cluster) && cluster.provider !== "static";

const columns = ({ cluster, scope: reach }) => [
  { label: "Member", kind: "wide", cell: (n) => [n.id, n.isSelf && muted(" (this node)"), note(address(n.member ?? {}))] },
  reach === "fleet" && { label: "Region", cell: (n) => n.region },
  { label: "State", kind: "short", cell: (n) => badge(n.state, n.state === "unready" ? "warn" : undefined) },
  { label: "Jobs", kind: "number", cell: (n) => (n.jobs === undefined ? muted("–") : count(n.jobs)) },
  { label: "Second copies", cell: copies },
  countsUsers(cluster) && { label: "Active users", kind: "short", cell: (n) => (n.member ? users(n.member) : muted("–")) },
  { label: "Version", cell: (n) => n.version ?? muted("–") },
  { label: "Actions", kind: "number wide", cell: (n) => actions(isAbsent(n) ? absentNodeButtons(n) : n.has_lost_disk && forgetButton({ id: n.id })) },
].filter(Boolean);

const isAbsent = ({ state }) => state === "down" || state === "stopped";

function copies({ copies: kept, version }) {
  if (!kept) return muted(version ? "none reported" : "–");
  const { state, holder, jobs_without_copy: uncopied } = kept;
  return [state === "ok" ? `at ${holder ?? "Valkey"}` : [badge(state.replace("_", " "), "warn"), note(holder && `holder ${holder}`)],
    note(uncopied > 0 && `${plural(uncopied, "job")} without a copy`)];
}

function address({ address = "" }) {
  return /^https?:\/\/[^@]+$/.test(address) ? link(`${address}/console/`, address) : maskURLs(address);
}

function users({ active_users: active = 0, user_capacity: capacity = defaultCapacity }) {
  return [meter(active, capacity), count(active), muted(` of ${count(capacity)}`)];
}
