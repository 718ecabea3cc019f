// The nodes that the pages cover: this node's region, or with one switch the whole fleet.

import { get, token } from "./api.js";
import { muted } from "./components.js";
import { h } from "./dom.js";
import { plural } from "./format.js";
import { reload } from "./router.js";

const scopeKey = "aquifer.scope";

export const scope = (unchosen = "region") => sessionStorage.getItem(scopeKey) ?? unchosen;
export const setScope = (value) => sessionStorage.setItem(scopeKey, value);

const hasRegions = new Map(); // by token, because the node hides its regions from a user token

/** Finds out whether the node is part of a fleet. */
export async function loadRegions() {
  const asked = token.get();
  if (!hasRegions.has(asked)) hasRegions.set(asked, Boolean((await get("health")).regions));
}

/** Returns the switch, or a page's reason for having none. The switch shows the scope of the data on the screen. */
export function scopeControl(fixedScope, { scope: shown = scope(), left_out: leftOut }) {
  if (!hasRegions.get(token.get()) && !leftOut && shown !== "fleet") return null;
  if (fixedScope) return muted(fixedScope);
  const on = shown === "fleet";
  const onclick = () => {
    setScope(on ? "region" : "fleet");
    reload();
  };
  return h("button", { class: "switch", role: "switch", "aria-checked": String(on), onclick }, "All regions");
}

/** Names the nodes that a report covers. */
export function covered({ scope: reported, region, nodes }) {
  if (region) return `${plural(nodes, "node")} of ${reported === "fleet" ? "the fleet" : `region ${region}`}`;
  return nodes > 1 ? `${nodes} nodes` : "this node";
}

/** Says which nodes an action changes. */
export const inScope = (of = scope()) => ({ fleet: "in all regions", node: "on this node" })[of] ?? "in this region";
