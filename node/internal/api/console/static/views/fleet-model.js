// Turns the responses of GET /fleet into what the regions page shows: rates, round trips and the state of each region.

import { count } from "../format.js";

const rateWindowMS = 4000;
/** Gossip forgets a dead node within seconds. The page shows it for longer, so that the operator sees what has happened. */
const rememberNodeMS = 60_000;

const sum = (items, value) => items.reduce((total, item) => total + value(item), 0);

/**
 * Returns the regions of a report. listed is the regions section of GET /health, and previous the last result of this function.
 * diagnosed has the regions of GET /fleet/health, which tells a drained one from one that is down.
 * A region's flows are its requests a second to other regions, and its latencies are its round trips to them.
 */
export function regionsOf(report, listed, previous = [], diagnosed = []) {
  const peers = report.regions.flatMap(({ nodes }) => nodes).flatMap((node) => node.load?.peers ?? []);
  return report.regions.map((reported) => {
    const drained = diagnosed.find(({ name, state }) => name === reported.name && state === "drained");
    const region = drained ? { ...reported, ...drained, nodes: reported.nodes.length > 0 ? reported.nodes : drained.nodes } : reported;
    const seen = listed.regions?.find(({ name }) => name === region.name);
    const nodes = nodesOf(region, previous.find(({ name }) => name === region.name)?.nodes ?? []);
    const loads = nodes.flatMap((node) => node.load ?? []);
    const unknown = region.state === "live" && region.nodes.length === 0;
    return {
      ...region,
      nodes,
      seen,
      isSelf: region.name === report.self,
      liveNodes: unknown ? seen?.live_nodes ?? 0 : nodes.filter((node) => node.state !== "down").length,
      allNodes: Math.max(nodes.length, ...peers.filter((peer) => peer.region === region.name).map((peer) => peer.nodes)),
      rate: nodes.some((node) => node.rate !== undefined) ? sum(nodes, (node) => node.rate ?? 0) : undefined,
      routes: routesOf(loads),
      flows: flowsOf(nodes),
      latencies: latenciesOf(loads),
    };
  });
}

/** Returns the nodes of a region with their rates, and the nodes that have vanished from it. */
function nodesOf(region, previous) {
  const now = Date.now();
  const reported = region.nodes.map((node) => ({ ...node, seenAt: now, ...ratesOf(node.load, previous.find(({ id }) => id === node.id)?.loads) }));
  const state = region.state === "down" || reported.length > 0 ? "down" : "unknown";
  const vanished = previous.filter(({ id, seenAt }) => now - seenAt < rememberNodeMS && !reported.some((node) => node.id === id))
    .filter((node) => node.state !== "draining" && region.state !== "asleep") // it has left in good order
    .map(({ id, seenAt }) => ({ id, seenAt, state }));
  return [...reported, ...vanished].toSorted((a, b) => a.id.localeCompare(b.id));
}

/** Compares a node's counters with its earlier ones. It uses only that node's clock. */
function ratesOf(load, earlier = []) {
  if (!load) return {};
  const comparable = earlier.filter((l) => l.started_at === load.started_at && l.time < load.time);
  const first = Math.max(comparable.findLastIndex((l) => load.time - l.time >= rateWindowMS), 0);
  const loads = [...comparable.slice(first), load];
  const base = loads[0];
  if (base === load) return { loads };
  const rate = (now, then = 0) => (1000 * (now - then)) / (load.time - base.time);
  const sent = load.peers.map((peer) => [peer.region, rate(peer.sent, base.peers.find((p) => p.region === peer.region)?.sent)]);
  return { loads, rate: rate(load.accepted, base.accepted), sent };
}

function flowsOf(nodes) {
  const flows = new Map();
  for (const [to, rate] of nodes.flatMap((node) => node.sent ?? [])) {
    if (rate > 0) flows.set(to, (flows.get(to) ?? 0) + rate);
  }
  return flows;
}

function latenciesOf(loads) {
  const latencies = new Map();
  for (const { region, state, latency_ms: ms } of loads.flatMap((load) => load.peers)) {
    if (state === "live") latencies.set(region, Math.min(latencies.get(region) ?? Infinity, ms));
  }
  return latencies;
}

/** Returns the worst view of each route, because a node learns of a failed backend only from its own calls. */
function routesOf(loads) {
  const worstLast = loads.flatMap((load) => load.routes).toSorted((a, b) => b.healthy - a.healthy);
  return [...new Map(worstLast.map((route) => [route.name, route])).values()].toSorted((a, b) => a.name.localeCompare(b.name));
}

export const failedRoutes = (region) => region.routes.filter((route) => route.healthy === 0);

/** Returns the state of a region in words, and its tone. */
export function condition(region) {
  if (region.state !== "live") return { text: region.state, tone: region.state === "down" ? "bad" : "neutral" };
  if (region.error) return { text: "no response", tone: "warn" };
  if (failedRoutes(region).length > 0) return { text: "backends down", tone: "bad" };
  const down = region.allNodes - region.liveNodes;
  if (down > 0) return { text: down === 1 ? "1 node down" : `${down} nodes down`, tone: "warn" };
  return { text: "live", tone: "good" };
}

/** Returns the round trip between two regions in milliseconds, or undefined if neither reaches the other. */
export function roundTrip(a, b) {
  const measured = [a.latencies.get(b.name), b.latencies.get(a.name)].filter((ms) => ms !== undefined);
  return measured.length > 0 ? Math.min(...measured) : undefined;
}

const rounded = (n) => (n < 9.95 ? Number(n.toFixed(1)) : count(Math.round(n)));
export const perSecond = (rate, unit = "") => `${rounded(rate)}${unit}/s`;
export const milliseconds = (ms) => `${rounded(ms)} ms`;
