// Keeps the recent responses of GET /stats, with the rates between them.

export const retentionMS = 5 * 60_000;

/** The samples, oldest first. Each sample but the first has acceptedRate and releasedRate, per second. */
export const samples = [];

export function addSample(stats) {
  if (samples.at(-1)?.started_at !== stats.started_at) samples.length = 0; // the counters belong to another process
  const previous = samples.at(-1);
  if (!previous) {
    samples.push(stats);
    return;
  }
  const seconds = (stats.time - previous.time) / 1000;
  if (seconds < 0.5) return; // too short for a meaningful rate
  samples.push({
    ...stats,
    acceptedRate: (stats.accepted - previous.accepted) / seconds,
    releasedRate: (stats.released - previous.released) / seconds,
  });
  while (samples[0].time < stats.time - retentionMS) samples.shift();
}
