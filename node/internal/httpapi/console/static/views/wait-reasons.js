// Explains the reasons for a wait. Every page shows a reason under the name that the API and the command line use.

import { h } from "../dom.js";

const explanations = {
  paused: "The target is paused, or all of its backends are.",
  not_ready: "The node is starting or stopping.",
  pool_empty: "The job's pool has no members.",
  target_down: "The target is down, and its jobs wait for it.",
  rps: "Requests arrive faster than the target's rate allows.",
  max_concurrent: "Earlier requests use all slots of the target or its backends.",
  cost_per_minute: "The target's budget of tokens or cost for each minute is spent.",
  quota: "The rate limit of the API key or the backend is reached.",
  slowdown: "The node sends more slowly after the target's rejections or failures.",
  start_rps: "The API key is new, so its jobs start slowly and speed up with each success.",
  prompt_cache: "The backend that has the prompt cached is busy, or the caches are full.",
  retry_after: "The target asked for a wait.",
  backoff: "An attempt failed, and the node pauses before a retry.",
  delay: "The client asked for a later start.",
  order: "An earlier job with the same order key has not finished.",
  failover: "Another backend stalled or rejected the call first.",
  user_max_concurrent: "The user's other calls use all slots that the route allows this user.",
  user_tpm: "The user's tokens for each minute are spent.",
  user_tokens_per_day: "The user's tokens for the day are spent. They return at midnight UTC.",
};

export const explainReason = (reason) => explanations[reason] ?? "";

/** Shows a reason with its explanation as a tooltip. A narrow cell may break the name after an underscore. */
export function reasonName(reason) {
  return h("abbr", { title: explainReason(reason) }, reason.split(/(?<=_)/).map((word) => [word, h("wbr", {})]));
}
