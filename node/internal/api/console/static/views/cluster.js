// The cluster page: the members that this node knows.

import { get } from "../api.js";
import { badge, card, empty, heading, link, meter, muted, note, notice, table, tiles } from "../components.js";
import { count, time } from "../format.js";
import { maskURLs } from "../secrets.js";
import { faultNotices, healthOf, refreshFaults } from "./faults.js";
import { loadOperations, operationsCard } from "./operations.js";

const defaultCapacity = 100;

export const title = "Cluster";

export async function load() {
  refreshFaults("region");
  const [{ cluster }, stored] = await Promise.all([get("health"), loadOperations()]);
  return { cluster, stored };
}

export function view({ cluster, stored }) {
  const top = heading(title, "The nodes of this region. Each node owns the jobs of some users.");
  if (!cluster) {
    return [top, empty("This node runs alone", "A cluster spreads users over several nodes. See docs/operate/cluster.md for the settings, which begin with:",
      "AQUIFER_CLUSTER_ENABLED=true"), operationsCard(stored)];
  }
  const checked = healthOf("region").regions?.flatMap(({ nodes }) => nodes) ?? [];
  const members = cluster.nodes.map((m) => {
    const { state, version = m.version } = checked.find(({ id }) => id === m.id) ?? {};
    return { ...m, version, unreachable: state === "down" || m.state === "offline" || cluster.pruned_ids?.includes(m.id) };
  });
  return [
    top,
    faultNotices("region", "paused"),
    cluster.unsettled && notice("warn", "The membership is not settled:", cluster.unsettled),
    cluster.stale_since && notice("warn", "The membership is stale.", `The last update arrived on ${time(cluster.stale_since)}.`),
    cluster.differing_ids && notice("warn", `The configuration differs on ${cluster.differing_ids.join(", ")}.`,
      "Give all members the same files, and run aquifer reload --fleet."),
    tiles(
      ["Members", count(cluster.members), `membership: ${cluster.provider}`],
      ["Unreachable", count(members.filter((m) => m.unreachable).length), "skipped for now"],
      countsUsers(cluster)
        ? ["Active users", count(cluster.active_users), "on this node"]
        : ["Active users", "–", "not counted with static membership"]),
    card({}, table(columns(cluster), members, (member) => member.id)),
    operationsCard(stored),
  ];
}

const countsUsers = (cluster) => cluster.provider !== "static";

function columns(cluster) {
  const { self } = cluster;
  return [
    { label: "Member", kind: "wide", cell: (m) => [m.id, m.id === self.id && muted(" (this node)"), note(address(m))] },
    { label: "State", kind: "short", cell: (m) => badge(m.unreachable && m.state !== "offline" ? "unreachable" : m.state ?? "unknown") },
    { label: "Active users", kind: "short", cell: (m) => (countsUsers(cluster) ? users(m) : muted("–")) },
    { label: "Version", cell: (m) => m.version ?? muted("–") },
  ];
}

function address({ address = "" }) {
  return /^https?:\/\/[^@]+$/.test(address) ? link(`${address}/console/`, address) : maskURLs(address);
}

function users({ active_users: active = 0, user_capacity: capacity = defaultCapacity }) {
  return [meter(active, capacity), count(active), muted(` of ${count(capacity)}`)];
}
