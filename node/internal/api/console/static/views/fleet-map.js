// Draws the regions as SVG, on a circle: their nodes, the round trips between them, and the requests that cross.

import { h } from "../dom.js";
import { condition, milliseconds, perSecond, roundTrip } from "./fleet-model.js";

const radius = 54; // of a region
const maxDots = 6;
const maxNameLength = 14;
/** A larger fleet has this node's region in the center and only its round trips, because the lines of all pairs would hide each other. */
const maxFullMesh = 5;

const center = { x: 0, y: 0 };
const between = (a, b, share) => ({ x: a.x + (b.x - a.x) * share, y: a.y + (b.y - a.y) * share });
const distance = (a, b) => Math.hypot(b.x - a.x, b.y - a.y);
const toward = (a, b, length) => between(a, b, length / distance(a, b));
const xy = ({ x, y }) => `${x.toFixed(1)} ${y.toFixed(1)}`;

export function fleetMap(regions) {
  const placed = place(regions);
  const pairs = placed.flatMap((a, i) => placed.slice(i + 1).map((b) => [a, b]))
    .filter(([a, b]) => placed.length <= maxFullMesh || a.isSelf || b.isSelf);
  const flows = placed.flatMap((from) => placed.filter((to) => from.flows.has(to.name)).map((to) => [from, to]));
  const description = placed.map((region) => `${region.name}: ${condition(region).text}`).join(", ");
  return h("svg", { class: "fleet", viewBox: viewBox(placed), role: "img", "aria-label": description },
    pairs.map(([a, b]) => link(a, b, placed.length)), placed.map(disc), flows.map(([from, to]) => flow(from, to, placed.length)));
}

/** Spreads the regions over a circle, in the order of their names, so that the picture stays still. */
function place(regions) {
  const hasCenter = regions.length > maxFullMesh;
  const rim = regions.filter((region) => !(hasCenter && region.isSelf));
  const n = rim.length;
  const circleFor = (spacing) => (n > 1 ? spacing / (2 * Math.sin(Math.PI / n)) : 0);
  const size = hasCenter ? Math.max(circleFor(140), 240) : circleFor(n <= 3 ? 330 : 280);
  const start = n % 2 === 0 ? -Math.PI / 2 - Math.PI / n : -Math.PI / 2;
  return regions.map((region) => {
    if (!rim.includes(region)) return { ...region, ...center };
    const angle = start + (2 * Math.PI * rim.indexOf(region)) / n;
    return { ...region, x: size * Math.cos(angle), y: size * Math.sin(angle) };
  });
}

function viewBox(placed) {
  const extent = (values, margin) => [Math.min(...values) - margin, Math.max(...values) - Math.min(...values) + 2 * margin];
  const [x, width] = extent(placed.map((p) => p.x), radius + 16);
  const [y, height] = extent(placed.map((p) => p.y), radius + 30);
  return [x, y, width, height].map(Math.round).join(" ");
}

function link(a, b, regionCount) {
  const ms = roundTrip(a, b);
  const [near, far] = b.isSelf ? [b, a] : [a, b];
  const labelAt = regionCount <= 3 ? between(a, b, 0.5) : toward(far, near, radius + 45); // diagonals cross in their middles
  return h("g", { class: ms === undefined ? "link unmeasured" : "link", "data-key": `link ${a.name} ${b.name}` },
    h("path", { d: `M${xy(a)}L${xy(b)}` }), ms !== undefined && label(labelAt, milliseconds(ms)));
}

/** Draws an arrow that bends to its right, so that the two directions of a pair stay apart. */
function flow(from, to, regionCount) {
  const rate = from.flows.get(to.name);
  const alongRim = regionCount > maxFullMesh && !from.isSelf && !to.isSelf; // such an arrow must pass inside the regions between its ends
  const middle = between(between(from, to, 0.5), center, alongRim ? 0.5 : 0);
  const bend = (alongRim ? 40 : 100) / distance(from, to);
  const control = { x: middle.x - (to.y - from.y) * bend, y: middle.y + (to.x - from.x) * bend };
  const [start, tip, neck] = [toward(from, control, radius + 4), toward(to, control, radius + 4), toward(to, control, radius + 20)];
  const wing = (side) => ({ x: neck.x + side * 0.6 * (tip.y - neck.y), y: neck.y - side * 0.6 * (tip.x - neck.x) });
  const width = Math.min(3 + 2 * Math.log10(1 + rate), 9).toFixed(1);
  return h("g", { class: "flow", "data-key": `flow ${from.name} ${to.name}` },
    h("path", { class: "shaft", d: `M${xy(start)}Q${xy(control)} ${xy(neck)}`, "stroke-width": width }),
    h("path", { class: "head", d: `M${xy(tip)}L${xy(wing(1))}L${xy(wing(-1))}Z` }),
    label(between(between(start, neck, 0.5), control, 0.5), perSecond(rate, " calls")));
}

function label({ x, y }, text) {
  const width = 8.4 * text.length + 16;
  return h("g", { class: "label", transform: `translate(${xy({ x, y })})` },
    h("rect", { x: -width / 2, y: -12, width, height: 24, rx: 12 }), h("text", {}, text));
}

function disc(region) {
  const { text, tone } = condition(region);
  const name = region.name.length > maxNameLength ? `${region.name.slice(0, maxNameLength - 1)}…` : region.name;
  const captionY = (region.y < -1 ? -1 : 1) * (radius + 16); // on the outside, away from the lines
  return h("g", { class: `region ${tone}`, "data-key": `region ${region.name}`, transform: `translate(${xy(region)})` },
    h("circle", { class: "disc", r: radius }),
    h("text", { class: "name", y: -19, "font-size": Math.min(23, 150 / name.length).toFixed(1) }, name),
    nodeDots(region),
    region.rate !== undefined && h("text", { class: "rate", y: 27 }, perSecond(region.rate, " req")),
    text !== "live" && h("text", { class: "caption", y: captionY }, text));
}

function nodeDots({ liveNodes, allNodes }) {
  if (allNodes > maxDots) return h("text", { class: "rate", y: 7 }, `${liveNodes} of ${allNodes}`);
  return Array.from({ length: allNodes }, (_, i) =>
    h("circle", { class: i < liveNodes ? "node" : "node down", cx: 16 * (i - (allNodes - 1) / 2), cy: 7, r: 5.5 }));
}
