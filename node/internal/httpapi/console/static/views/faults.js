// The faults of the fleet and the outages of its targets, as aquifer fleet shows them.

import { get } from "../api.js";
import { code, notice } from "../components.js";
import { maskURLs } from "../secrets.js";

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

const notices = (label, texts = []) => texts.map((text) => notice("bad", label, withCommands(maskURLs(text))));

export const faultNotices = () => [...notices("Fault:", health.faults), ...notices("Down:", health.outages)];
