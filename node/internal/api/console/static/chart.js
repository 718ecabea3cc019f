// Draws line and bar charts of the samples as SVG.

import { card } from "./components.js";
import { h } from "./dom.js";
import { compact } from "./format.js";

const minSpanMS = 30_000;
export const dayMS = 86_400_000;

/** Returns a round number that is at least value, and whose half is a whole number. */
function axisMaximum(value) {
  if (value <= 2) return 2;
  const magnitude = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 3, 4, 5, 6, 8, 10].map((step) => step * magnitude).find((top) => top >= value && top % 2 === 0);
}

/** Labels a point on the time axis. There is room for only one unit. */
function age(ms) {
  if (ms >= dayMS) return `${Math.round(ms / dayMS)} d ago`;
  return ms < 150_000 ? `${Math.round(ms / 1000)} s ago` : `${Math.round(ms / 60_000)} min ago`;
}

/** Returns a card with a chart. Each series has a label, a CSS class name, and the field of a sample that it shows. */
export function chart(title, series, samples, format = compact) {
  const end = samples.at(-1).time;
  const span = Math.max(end - samples[0].time, minSpanMS);
  const top = axisMaximum(Math.max(...series.flatMap(({ field }) => samples.map((sample) => sample[field] ?? 0))));
  const draw = ({ name, field }) => {
    const points = samples.filter((sample) => field in sample)
      .map((sample) => [100 - (100 * (end - sample.time)) / span, 100 - (100 * sample[field]) / top].map((n) => n.toFixed(2)));
    const line = `M${points.join("L")}`;
    return points.length > 0 && h("g", { class: name },
      h("path", { class: "area", d: `${line}V100H${points[0][0]}Z` }),
      h("path", points.length > 1 ? { class: "line", d: line } : { class: "line point", d: `${line}h0` }));
  };
  return frame({ title, series, samples, format, top, span }, series.map(draw));
}

/** Returns a card with a bar for each sample, in which the series lie on top of each other. A sample covers widthMS from its time on. */
export function stackedChart(title, series, samples, widthMS) {
  const end = samples.at(-1).time + widthMS;
  const span = Math.max(end - samples[0].time, minSpanMS);
  const sumBelow = (sample, index) => series.slice(0, index).reduce((sum, { field }) => sum + sample[field], 0);
  const top = axisMaximum(Math.max(...samples.map((sample) => sumBelow(sample, series.length))));
  const draw = ({ name, field }, index) => h("g", { class: name }, samples.map((sample) => h("rect", {
    x: (100 - (100 * (end - sample.time)) / span).toFixed(2),
    y: (100 - (100 * sumBelow(sample, index + 1)) / top).toFixed(2),
    width: ((90 * widthMS) / span).toFixed(2),
    height: ((100 * sample[field]) / top).toFixed(2),
  })));
  return frame({ title, series, samples, format: compact, top, span, legendBelow: true }, series.map(draw));
}

/** Puts the marks of a chart between its axes. */
function frame({ title, series, samples, format, top, span, legendBelow }, marks) {
  const latest = series.map(({ label, field }) => `${label} ${format(samples.at(-1)[field] ?? 0)}`).join(", ");
  const legend = h("div", { class: legendBelow ? "legend long" : "legend" }, series.map(({ name, label }) => h("span", { class: name }, label)));
  const axis = (name, labels) => h("div", { class: name, "aria-hidden": "true" }, labels.map((label) => h("span", {}, label)));
  return card({ title, [legendBelow ? "footer" : "aside"]: legend }, h("figure", { class: "chart" },
    axis("y-axis", [top, top / 2, 0].map(format)),
    h("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": `${title}: ${latest}` },
      h("path", { class: "grid", d: "M0 0H100M0 50H100M0 100H100" }), marks),
    axis("x-axis", [age(span), age(span / 2), "now"])));
}
