// The nodes that the overview, the targets and the jobs cover: this node's region, or with one switch the whole fleet.

import { h } from "./dom.js";
import { plural } from "./format.js";
import { reload } from "./router.js";

const scopeKey = "aquifer.scope";

export const scope = (unchosen = "region") => sessionStorage.getItem(scopeKey) ?? unchosen;
export const setScope = (value) => sessionStorage.setItem(scopeKey, value);

/** Returns the switch, if the response of a request with the scope shows that there are other regions. */
export function fleetSwitch({ left_out: leftOut, scope: shown = scope() }) {
  const on = shown === "fleet";
  const onclick = () => {
    setScope(on ? "region" : "fleet");
    reload();
  };
  return (on || Boolean(leftOut)) && h("button", { class: "switch", role: "switch", "aria-checked": String(on), onclick }, "All regions");
}

/** Names the nodes that a report covers. */
export function covered({ scope: reported, region, nodes }) {
  if (region) return `${plural(nodes, "node")} of ${reported === "fleet" ? "the fleet" : `region ${region}`}`;
  return nodes > 1 ? `${nodes} nodes` : "this node";
}

/** Says which nodes an action changes. */
export const inScope = (of = scope()) => ({ fleet: "in all regions", node: "on this node" })[of] ?? "in this region";
