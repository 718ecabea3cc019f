// The faults of the fleet and the outages of its targets, as aquifer fleet shows them.

import { actionButton } from "../actions.js";
import { get } from "../api.js";
import { code, notice } from "../components.js";
import { h } from "../dom.js";
import { href } from "../router.js";
import { inScope, scope, setScope } from "../scope.js";
import { maskURLs } from "../secrets.js";
import { setPaused } from "./targets.js";

const refreshMS = 10_000;
let health = {};
let askedAt = 0;

/** Updates the faults in the background, because the node waits for all others. */
export function refreshFaults() {
  if (Date.now() - askedAt < refreshMS) return;
  askedAt = Date.now();
  get("fleet/health").then((got) => { health = got; }, () => { health = {}; });
}

const withCommands = (text) => text.split("`").map((part, i) => (i % 2 ? code(part) : part));

const describe = (text) => withCommands(maskURLs(text));

/** Reads the target, the kind of work and the node from an outage's sentence. The sentence that sums up further hosts has none. */
function parseOutage(text) {
  const [, target, work, node] = text.match(/(\S+) has been down since .*? Its (jobs|webhooks) \(\d+\) wait at (\S+), /) ?? [];
  return { text, work, node, host: target?.replace(/^pool:/, "pool@").replace(/^https?:\/\//, "").replace(/:(80|443)$/, "") };
}

/** Shows the outages of one host. Its link and its button reach every region in which it is down. */
function outageNotice(outages) {
  const [{ host, work }] = outages;
  const has = (region, id) => region.nodes.some((node) => node.id === id);
  const home = health.regions.find((region) => has(region, health.seen_from));
  const reach = outages.every(({ node }) => has(home, node)) ? scope() : "fleet";
  const filter = work === "jobs" ? { target: host, status: "queued" } : { receiver: host, webhook: "pending" };
  const pauseLabel = health.regions.length > 1 ? `Pause it ${inScope(reach)}` : "Pause it";
  return notice("bad", "Down:", outages.map(({ text }) => h("span", { class: "outage" }, describe(text))),
    host && h("span", { class: "actions" },
      h("a", { class: "button", href: href("jobs", filter), onclick: () => setScope(reach) }, `Show its ${work}`),
      actionButton(pauseLabel, () => setPaused(host, true, reach), { "aria-label": `${pauseLabel}: ${host}` })));
}

export function faultNotices() {
  const byHost = Map.groupBy((health.outages ?? []).map(parseOutage), ({ host, work }) => `${work} ${host}`);
  return [...(health.faults ?? []).map((text) => notice("bad", "Fault:", describe(text))), ...[...byHost.values()].map(outageNotice)];
}
