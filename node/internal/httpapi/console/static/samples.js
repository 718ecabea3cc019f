// Keeps the last hour of the node's totals, with their rates: the node's own history, and then each response of GET /stats.

import { get } from "./api.js";

const retentionMS = 60 * 60_000;
const rateWindowMS = 4500; // a shorter one shows 50 calls a minute as spikes between 0 and 1
const counters = { acceptedRate: "accepted", releasedRate: "released", failedRate: "failed", failedAttemptRate: "failed_attempts" };

/** The samples, oldest first. Each sample but the first has the rates in counters, per second. */
export const samples = [];

/** Replaces the samples with the node's history. */
export async function loadHistory() {
  const history = await get("stats/history");
  samples.length = 0;
  history.samples.forEach(addSample);
}

export function addSample(stats) {
  if (samples.at(-1)?.started_at !== stats.started_at) samples.length = 0; // the counters belong to another process
  while (samples[0]?.time < stats.time - retentionMS) samples.shift();
  if (samples.length === 0) {
    samples.push(stats);
    return;
  }
  if (stats.time - samples.at(-1).time < 500) return;
  const base = samples.findLast((sample) => stats.time - sample.time >= rateWindowMS) ?? samples[0];
  const seconds = (stats.time - base.time) / 1000;
  const rates = Object.entries(counters).map(([rate, total]) => [rate, (stats[total] - base[total]) / seconds]);
  samples.push({ ...stats, ...Object.fromEntries(rates) });
}
