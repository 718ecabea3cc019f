// The regions page: the other regions and their latency from this node.

import { get } from "../api.js";
import { badge, card, empty, heading, meter, muted, note, notice, table } from "../components.js";
import { ago, compact, count } from "../format.js";
import { maskURLs } from "../secrets.js";

export const title = "Regions";

export const load = () => get("health");

export function view({ regions: status }) {
  if (!status) {
    return [
      heading(title, "Where proxied requests go when a target is unavailable from this node."),
      empty("No regions are configured", "Name this node's region and the others. See docs/operate/regions.md.",
        "AQUIFER_REGION=ord\nAQUIFER_REGIONS=iad=http://10.1.0.5:8080"),
    ];
  }
  const regions = status.regions ?? [];
  return [
    heading(title, `This node is in ${status.self}. The nearest live region is listed first.`),
    status.discovery_error && notice("warn", "Discovery failed:", maskURLs(status.discovery_error)),
    regions.length > 0
      ? card({ footer: `Discovery: ${status.provider}` }, table(columns(regions), regions, (region) => region.name))
      : empty("No other region was found", `The discovery provider is ${status.provider}.`),
  ];
}

function columns(regions) {
  const slowest = Math.max(...regions.map((region) => region.latency_ms));
  const probed = (cell) => (region) => (region.latency_ms > 0 ? cell(region) : muted("–"));
  return [
    { label: "Region", kind: "wide", cell: (r) => [r.name, note(maskURLs(r.error ?? r.url ?? ""))] },
    { label: "State", kind: "short", cell: (r) => badge(r.state) },
    { label: "Latency", kind: "short", cell: probed((r) => [meter(r.latency_ms, slowest), `${compact(r.latency_ms)} ms`]) },
    { label: "Live nodes", kind: "number", cell: (r) => [count(r.live_nodes), muted(` of ${count(r.nodes)}`)] },
    { label: "Last probe", kind: "number", cell: probed((r) => ago(r.age_ms)) },
  ];
}
