// Keeps the last hour of a scope's totals, with their rates: the nodes' history, and then each response of GET /stats.

const retentionMS = 60 * 60_000;
const rateWindowMS = 4500; // a shorter one shows 50 calls a minute as spikes between 0 and 1
const counters = { acceptedRate: "accepted", releasedRate: "released", failedRate: "failed", failedAttemptRate: "failed_attempts" };

/** Returns the samples of a response of GET /stats/history, oldest first. */
export const samplesOf = (history) => history.samples.reduce(append, []);

/** Adds a response of GET /stats with a scope to samples, and returns those. */
export function addReport(samples, report) {
  const { sums, backlog, nodes, missing_nodes: missing } = report;
  return append(samples, { ...sums, backlog, processes: [sums.started_at, nodes, missing].join() });
}

/** A sample gets the rates in counters, per second, if an earlier one has added up the same processes. */
function append(samples, sample) {
  while (samples[0]?.time < sample.time - retentionMS) samples.shift();
  const comparable = samples.slice(samples.findLastIndex((s) => s.processes !== sample.processes) + 1);
  const base = comparable.findLast((s) => sample.time - s.time >= rateWindowMS) ?? comparable[0];
  const seconds = (sample.time - base?.time) / 1000;
  const rates = Object.entries(counters).map(([rate, total]) => [rate, (sample[total] - base?.[total]) / seconds]);
  samples.push({ ...sample, ...(seconds >= 0.5 && Object.fromEntries(rates)) });
  return samples;
}
