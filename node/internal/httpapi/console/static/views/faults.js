// The faults of the fleet, as aquifer fleet shows them.

import { get } from "../api.js";
import { code, notice } from "../components.js";
import { maskURLs } from "../secrets.js";

const refreshMS = 10_000;
let faults = [];
let askedAt = 0;

/** Updates the faults in the background, because the node waits for all others. */
export function refreshFaults() {
  if (Date.now() - askedAt < refreshMS) return;
  askedAt = Date.now();
  get("fleet/health").then((health) => { faults = health.faults; }, () => { faults = []; });
}

const withCommands = (text) => text.split("`").map((part, i) => (i % 2 ? code(part) : part));

export const faultNotices = () => faults.map((text) => notice("bad", "Fault:", withCommands(maskURLs(text))));
