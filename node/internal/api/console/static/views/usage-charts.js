// Sums the rows of GET /usage, and charts their tokens and first-token times.

import { chart, dayMS } from "../chart.js";
import { h } from "../dom.js";
import { compact } from "../format.js";

const retentionMS = 60 * 60_000;
const rateWindowMS = 10_000; // a call's tokens count when it ends, so a shorter window shows only spikes
const counters = ["calls", "failures", "wait_seconds", "input_tokens", "cached_tokens", "output_tokens", "total_tokens",
  "estimated_calls", "streams", "first_token_seconds", "backend_seconds"];

const eachCounter = (value) => Object.fromEntries(counters.map((name) => [name, value(name)]));
export const sum = (rows, name) => rows.reduce((total, row) => total + row[name], 0);
export const totals = (rows) => eachCounter((name) => sum(rows, name));
export const utcDay = (unixMS) => new Date(unixMS).toISOString().slice(0, 10);

/** Returns a chart's sample for the usage of some periods. Without a call or a stream, there is no mean to draw. */
function sampleOf(time, used, periods) {
  const sample = { time, input: used.input_tokens / periods, output: used.output_tokens / periods };
  if (used.calls > 0) sample.wait = (1000 * used.wait_seconds) / used.calls;
  if (used.streams > 0) sample.firstToken = (1000 * used.first_token_seconds) / used.streams;
  return sample;
}

let live = { scope: null, samples: [] };

/** Adds today's rows to the live samples, and returns those. They start again with another scope or another day. */
export function liveSamples(scope, rows, time) {
  const today = totals(rows);
  if (scope !== live.scope || today.calls < live.samples.at(-1).today.calls) {
    live = { scope, samples: [{ time, today }] };
  } else if (time > live.samples.at(-1).time) {
    const base = live.samples.findLast((s) => time - s.time >= rateWindowMS) ?? live.samples[0];
    const sample = sampleOf(time, eachCounter((name) => today[name] - base.today[name]), (time - base.time) / 60_000);
    live.samples = [...live.samples.filter((s) => s.time > time - retentionMS), { ...sample, today }];
  }
  return live.samples;
}

export function dailySamples(days, rows, now) {
  const byDay = Map.groupBy(rows, (row) => row.day);
  return Array.from({ length: days }, (_, i) => now - (days - 1 - i) * dayMS)
    .map((time) => sampleOf(time, totals(byDay.get(utcDay(time)) ?? []), 1));
}

const axisTime = (ms) => (ms < 1000 ? `${compact(ms)} ms` : `${compact(ms / 1000)} s`);

export function usageCharts(samples, period) {
  return h("div", { class: "columns three" },
    chart(`Tokens per ${period}`, [
      { name: "accepted", label: "Input", field: "input" },
      { name: "released", label: "Output", field: "output" },
    ], samples),
    chart("Wait", [{ name: "backlog", label: "Mean, before a call is sent", field: "wait" }], samples, axisTime),
    chart("Time to first token", [{ name: "released", label: "Mean, after a stream is sent", field: "firstToken" }], samples, axisTime));
}
