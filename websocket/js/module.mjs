// The module that js.Source returns.

export * from "./aquifer.mjs";
export { ReplayEventSource } from "./event-source.mjs";
export { replayFetch, resumeAnswer } from "./replay-fetch.mjs";
