// Describes the limit that delays a backlog, for the tables of targets and routes.

import { muted, note } from "../components.js";
import { compact, duration } from "../format.js";
import { reasonName } from "./wait-reasons.js";

export const quotaName = (quota) => quota.name.replace("_", " ");

export const limitName = ({ limit, quota, wait_reason: reason }) => [reasonName(reason ?? limit), !reason && quota && ` of ${quotaName(quota)}`];

/** Formats a rate in the unit in which providers state their limits. */
export const perMinute = (perSecond) => `${compact(perSecond * 60)}/min`;

/** Shows the time to drain of a target or a key. Without a rate, the node knows only a lower bound. */
export function timeToDrain({ bottleneck, drain_ms: ms }) {
  if (!bottleneck || bottleneck.wait_reason || (!ms && !bottleneck.rps)) return muted("–");
  return [duration(Math.max(ms ?? 0, 1000)), !bottleneck.rps && note("or longer")];
}
