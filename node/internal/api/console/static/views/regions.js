// The regions page: a map of the fleet, what is wrong in it, and the nodes of each region.

import { get } from "../api.js";
import { badge, card, code, empty, heading, muted, note, notice, table } from "../components.js";
import { h } from "../dom.js";
import { count, plural } from "../format.js";
import { maskURLs } from "../secrets.js";
import { faultNotices, healthOf, refreshFaults } from "./faults.js";
import { regionButton } from "./fleet-actions.js";
import { fleetMap } from "./fleet-map.js";
import { condition, failedRoutes, milliseconds, perSecond, regionsOf } from "./fleet-model.js";

export const title = "Regions";
export const fixedScope = "This page always shows all regions.";

const statesOf = (status) => `${status?.regions?.map(({ state }) => state)}`;

export async function load(_, last) {
  const { regions: status, names_hidden: hidden } = await get("health");
  if (hidden) await get("fleet"); // fails with the reason why this token sees no regions
  refreshFaults("fleet", last?.status && statesOf(status) !== statesOf(last.status));
  return status ? { status, regions: regionsOf(await get("fleet"), status, last?.regions, healthOf("fleet").regions) } : {};
}

export function view({ status, regions }) {
  if (!status) {
    return [
      heading(title, "Where calls go when the backends of this region are down or too slow."),
      empty("No regions are configured", ["Name this node's region and the others, or run ", code("aquifer demo --fleet"), ". See docs/operate/regions.md."],
        "AQUIFER_REGION=ord\nAQUIFER_REGIONS=iad=http://10.1.0.5:8080"),
    ];
  }
  return [
    heading(title, `${plural(regions.length, "region")} · This node is in ${status.self} · ${status.provider} discovery`),
    faultNotices("fleet"),
    status.discovery_error && notice("warn", "Discovery failed:", maskURLs(status.discovery_error)),
    regions.length === 1 && notice("warn", "No other region was found."),
    h("div", { class: "fleet-page" },
      card({ footer: legend() }, fleetMap(regions)),
      h("div", { class: "regions" }, regions.map(regionCard))),
  ];
}

const legend = () => h("div", { class: "fleet-legend" },
  h("span", { class: "key-node" }, "Node"), h("span", { class: "key-link" }, "Round trip"), h("span", { class: "key-flow" }, "Calls sent to another region"));

function regionCard(region) {
  const { text, tone } = condition(region);
  const distance = region.seen?.state === "live" && `${milliseconds(region.seen.latency_ms)} away`;
  const summary = [region.isSelf ? "this region" : distance, `${count(region.liveNodes)} of ${plural(region.allNodes, "node")} live`];
  const diagnosed = healthOf("fleet").regions?.find(({ name }) => name === region.name);
  return h("section", { class: "card", "data-key": region.name },
    h("header", {}, h("h2", {}, region.name, " ", badge(text, tone)), muted(summary.filter(Boolean).join(" · ")),
      diagnosed && regionButton(diagnosed, healthOf("fleet").regions)),
    explanation(region),
    region.nodes.length > 0 && table(columns, region.nodes, (node) => node.id));
}

/** Says in words what is wrong in a region, and where its calls go. */
function explanation(region) {
  const failed = failedRoutes(region).map((route) => `/via/${route.name}`);
  const flows = [...region.flows].toSorted(([, a], [, b]) => b - a).map(([to, rate]) => `${perSecond(rate, " calls")} to ${to}`);
  const sentences = [
    region.error && region.state !== "drained" && `The last request failed: ${maskURLs(region.error)}.`,
    failed.length > 0 && `No backend of ${failed.join(", ")} is healthy.`,
    flows.length > 0 && h("strong", {}, `${region.name} sends ${flows.join(" and ")}.`),
  ].filter(Boolean);
  return sentences.length > 0 && h("p", {}, sentences.map((sentence) => [sentence, " "]));
}

function nodeName({ id, state, error }) {
  return [id, " ", state !== "live" && badge(state), note(error && maskURLs(error))];
}

const reported = (cell) => (node) => (node.load ? cell(node) : muted("–"));

const columns = [
  { label: "Node", kind: "wide", cell: nodeName },
  { label: "Accepted", kind: "number", cell: (n) => (n.rate === undefined ? muted("–") : perSecond(n.rate)) },
  { label: "Backlog", kind: "number", cell: reported((n) => count(n.load.backlog)) },
  { label: "WebSockets", kind: "number", cell: reported((n) => count(n.load.websockets)) },
];
