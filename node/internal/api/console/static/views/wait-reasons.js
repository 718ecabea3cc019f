// Names the reasons for a wait in plain words, and explains them.

import { h } from "../dom.js";

const reasons = {
  paused: ["target is paused", "The target is paused, or all of its backends are."],
  not_ready: ["node is not ready", "The job's node was down, or is starting or stopping."],
  disk_space: ["disk is full", "The node's disk has no room for more results."],
  pool_empty: ["pool has no members", "The job's pool has no members."],
  target_down: ["target is down", "The target is down, and its jobs wait for it."],
  rps: ["rate limit", "Requests arrive faster than the target's rate allows."],
  max_concurrent: ["no free slot", "Earlier requests use all slots of the target or its backends."],
  cost_per_minute: ["cost budget", "The target's budget of tokens or cost for each minute is spent."],
  quota: ["quota", "The rate limit of the API key or the backend is reached."],
  slowdown: ["slowed after failures", "The node sends more slowly after the target's rejections or failures."],
  start_rps: ["slow start", "The API key is new, so its jobs start slowly and speed up with each success."],
  prompt_cache: ["prompt cache", "The backend that has the prompt cached is busy, or the caches are full."],
  retry_after: ["target asked to wait", "The target asked for a wait."],
  backoff: ["retry backoff", "An attempt failed, and the node pauses before a retry."],
  delay: ["delayed start", "The client asked for a later start."],
  order: ["earlier job in order", "An earlier job with the same order key has not finished."],
  group: ["unfinished group", "The job runs after a group, and a member of that group has not finished."],
  failover: ["failover", "Another backend stalled or rejected the call first."],
  user_max_concurrent: ["user has no free slot", "The user's other calls use all slots that the route allows a user."],
  user_tpm: ["user's token rate", "The user's tokens for each minute are spent."],
  user_tokens_per_day: ["user's daily tokens", "The user's daily tokens are spent. They return at midnight UTC."],
};

export const reasonWords = (reason) => reasons[reason]?.[0] ?? reason.replaceAll("_", " ");
export const explainReason = (reason) => reasons[reason]?.[1] ?? "";

/** Shows a reason in words. Its tooltip has the explanation, and the name that the API and the settings use. */
export const reasonName = (reason) => h("abbr", { title: `${explainReason(reason)} (${reason})` }, reasonWords(reason));
