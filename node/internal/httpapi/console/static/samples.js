// Keeps the recent responses of GET /stats, with their rates. They survive a reload of the tab.

export const retentionMS = 15 * 60_000;
const rateWindowMS = 5000; // a shorter one shows 50 calls a minute as spikes between 0 and 1
const storageKey = "aquifer.samples";
const counters = { acceptedRate: "accepted", releasedRate: "released", failedRate: "failed", failedAttemptRate: "failed_attempts" };

/** The samples, oldest first. Each sample but the first has the rates in counters, per second. */
export const samples = JSON.parse(sessionStorage.getItem(storageKey)) ?? [];

addEventListener("pagehide", () => sessionStorage.setItem(storageKey, JSON.stringify(samples)));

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
