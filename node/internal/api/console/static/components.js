// The building blocks of the pages.

import { h, isPresent } from "./dom.js";
import { navigate } from "./router.js";

const tones = new Map(Object.entries({
  good: ["running", "completed", "delivered", "active", "live", "healthy"],
  info: ["queued", "waiting", "pending"],
  warn: ["paused", "draining", "unreachable", "no members", "overloaded"],
  bad: ["failed", "rejected", "offline", "down", "hung", "failing", "slow", "bad key", "no credit"],
}).flatMap(([tone, states]) => states.map((state) => [state, tone])));

export const badge = (state, tone = tones.get(state) ?? "neutral") => h("span", { class: `badge ${tone}` }, state);
export const code = (text) => h("code", {}, text);
export const note = (text) => (text ? h("small", {}, text) : null);
export const muted = (text) => h("span", { class: "muted" }, text);
export const link = (href, ...content) => h("a", { href }, content);
export const actions = (...buttons) => h("div", { class: "actions" }, buttons);
export const meter = (value, max) => h("progress", { value, max: max || 1, "aria-hidden": "true" });
export const notice = (tone, title, ...text) => h("p", { class: `notice ${tone}` }, h("strong", {}, title), " ", text);

/** Warns that a page lacks the data of some nodes of the cluster. */
export const missingNodes = (ids = []) => ids.length > 0 && notice("warn", "This page may be incomplete.", `No data from ${ids.join(", ")}.`);

export function heading(title, subtitle, ...buttons) {
  return h("div", { class: "heading" }, h("div", {}, h("h1", {}, title), h("p", { class: "muted" }, subtitle)), actions(buttons));
}

export function card({ title, aside, footer }, ...content) {
  return h("section", { class: "card", "data-key": title },
    title && h("header", {}, h("h2", {}, title), aside), content, footer && h("footer", {}, footer));
}

/** Explains why a page has nothing to show. example is a command or a setting that changes that. */
export function empty(title, text, example) {
  return h("section", { class: "card empty" }, h("h2", {}, title), h("p", {}, text), example && h("pre", {}, example));
}

/** Shows large figures. Each item is [label, value, note]. */
export function tiles(...items) {
  return h("dl", { class: "tiles" }, items.map(([label, value, text]) =>
    h("div", { class: "card", "data-key": label }, h("dt", {}, label), h("dd", {}, h("strong", {}, value), note(text)))));
}

/** Shows [label, value] pairs, except those without a value. */
export function facts(pairs) {
  return h("dl", { class: "facts" }, pairs.filter(([, value]) => isPresent(value) && value !== "")
    .map(([label, value]) => [h("dt", {}, label), h("dd", {}, value)]));
}

/**
 * Shows rows, which key identifies. A column has a label, a cell function and a kind: "number" aligns right, "short" does not
 * wrap, "wide" takes a full line on a phone, and "optional" is left out in a narrow window.
 */
export function table(columns, rows, key) {
  return h("table", {},
    h("thead", {}, h("tr", {}, columns.map(({ label, kind }) => h("th", { scope: "col", class: kind }, label)))),
    h("tbody", {}, rows.map((row) => h("tr", { "data-key": key(row) },
      columns.map(({ label, kind, cell }) => h("td", { class: kind, "data-label": label }, cell(row)))))));
}

export function field(label, attributes) {
  return h("label", {}, label, h("input", { autocomplete: "off", autocapitalize: "off", spellcheck: "false", ...attributes }));
}

export function choice(label, name, values, selected, labels = {}) {
  return h("label", {}, label, h("select", { name },
    ["", ...values].map((value) => h("option", { value, selected: value === selected }, labels[value] ?? (value || "any")))));
}

/** Returns a form whose fields become the parameters of a page. */
export function filters(page, ...fields) {
  const onsubmit = (event) => {
    event.preventDefault();
    navigate(page, Object.fromEntries(new FormData(event.target)));
  };
  return h("form", { class: "filters", role: "search", onsubmit }, fields, h("button", {}, "Search"));
}
