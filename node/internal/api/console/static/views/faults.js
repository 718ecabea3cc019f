// The faults of the fleet, and the hosts that are down and the notices of a scope, as aquifer fleet shows them.

import { actionButton } from "../actions.js";
import { get } from "../api.js";
import { code, notice } from "../components.js";
import { h } from "../dom.js";
import { plural, time } from "../format.js";
import { href } from "../router.js";
import { inScope, setScope } from "../scope.js";
import { maskURLs } from "../secrets.js";
import { setPaused } from "./targets.js";

const refreshMS = 10_000;
const maxShown = 5;
const reports = new Map(); // the { health, askedAt } of each scope

addEventListener("reload", () => reports.forEach((report) => { report.askedAt = 0; })); // an action may have ended one

/** Updates a scope's report in the background, because the node waits for all others. */
export function refreshFaults(scope) {
  const last = reports.get(scope);
  if (Date.now() - last?.askedAt < refreshMS) return;
  const report = { ...last, askedAt: Date.now() };
  reports.set(scope, report);
  get("fleet/health", { scope }).then((health) => { report.health = health; }, () => { report.health = undefined; });
}

const describe = (text) => maskURLs(text).split("`").map((part, i) => (i % 2 ? code(part) : part));

const buttons = (...all) => all.some(Boolean) && h("span", { class: "actions" }, all);

function showJobs(label, filter, scope) {
  return h("a", { class: "button", href: href("jobs", filter), onclick: () => setScope(scope) }, label);
}

function pauseButton(host, paused, scope, where) {
  const label = `${paused ? "Pause" : "Resume"} it${where}`;
  return actionButton(label, () => setPaused(host, paused, scope), { "aria-label": `${label}: ${host}` });
}

/** A pause holds back only jobs, so the banner of a webhook receiver does not offer one. */
function outage({ host, target, partial, jobs, webhooks, since, until, error, nodes }, { scope, where, notices }) {
  const waiting = [jobs > 0 && plural(jobs, "job"), webhooks > 0 && plural(webhooks, "webhook")].filter(Boolean);
  const pausedAt = notices.find(({ kind, subject }) => kind === "paused" && subject === host)?.nodes ?? [];
  const paused = nodes.every((id) => pausedAt.includes(id));
  return notice("bad", "Down:", partial && "A path of ", `${maskURLs(target)} has been down since ${time(since)}. `,
    `Waiting at ${nodes.length > maxShown ? plural(nodes.length, "node") : nodes.join(", ")}: `,
    h("b", {}, waiting.join(" and ")), paused && webhooks === 0 ? "." : `, which begin to fail at ${time(until)}.`,
    error && ` Last error: ${maskURLs(error)}`,
    buttons(
      jobs > 0 && showJobs("Show its jobs", { target: host, status: "queued" }, scope),
      webhooks > 0 && showJobs("Show its webhooks", { receiver: host, webhook: "pending" }, scope),
      jobs > 0 && !paused && pauseButton(host, true, scope, where(scope))));
}

/** A notice has a scope if this node can end its condition. */
function advice({ kind, subject, text, scope: reach }, { scope, where }) {
  const undelivered = kind === "rejected" || kind === "failed";
  return notice("warn", "Notice:", describe(text), buttons(
    kind === "paused" && reach && pauseButton(subject, false, reach, where(reach)),
    undelivered && showJobs("Show these webhooks", { receiver: subject, webhook: kind }, scope)));
}

/** Shows the first items, and folds the others away. */
function firstOf(items, show, noun) {
  const rest = items.slice(maxShown);
  return [items.slice(0, maxShown).map(show), rest.length > 0 && h("details", { "data-key": noun },
    h("summary", {}, plural(rest.length, `more ${noun}`)), rest.map(show))];
}

export function faultNotices(scope, { withNotices } = {}) {
  const health = reports.get(scope)?.health ?? {};
  const { faults = [], regions = [], down_hosts: down = [], notice_details: notices = [] } = health;
  const context = { scope, notices, where: (of) => (regions.length > 1 ? ` ${inScope(of)}` : "") };
  return [
    faults.map((text) => notice("bad", "Fault:", describe(text))),
    firstOf(down, (host) => outage(host, context), "outage"),
    withNotices && firstOf(notices, (details) => advice(details, context), "notice"),
  ];
}
