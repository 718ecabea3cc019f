// The faults and overloads of the fleet, and the hosts that are down and the notices of a scope, as aquifer fleet shows them.

import { actionButton, openDialog, steady } from "../actions.js";
import { get } from "../api.js";
import { code, notice } from "../components.js";
import { h } from "../dom.js";
import { plural, time, visible } from "../format.js";
import { href, reload } from "../router.js";
import { inScope, setScope } from "../scope.js";
import { maskURLs } from "../secrets.js";
import { setPaused } from "./targets.js";

const refreshMS = 5000;
const maxShown = 5;
const reports = new Map(); // the { health, askedAt } of each scope

addEventListener("reload", () => reports.forEach((report) => { report.askedAt = 0; })); // an action may have ended one

/** Updates a scope's report in the background, because the node waits for all others. */
export function refreshFaults(scope, force) {
  const last = reports.get(scope);
  if (!force && Date.now() - last?.askedAt < refreshMS) return;
  const report = { ...last, askedAt: Date.now() };
  reports.set(scope, report);
  get("fleet/health", { scope }).then((health) => { report.health = health; }, () => { report.health = undefined; });
}

export const healthOf = (scope) => reports.get(scope)?.health ?? {};

const describe = (text) => maskURLs(visible(text)).split("`").map((part, i) => (i % 2 ? code(part) : part));

const buttons = (...all) => all.some(Boolean) && h("span", { class: "actions" }, all);

function showPage(label, page, filter, scope) {
  return h("a", { class: "button", href: href(page, filter), onclick: () => setScope(scope) }, label);
}

const showJobs = (label, filter, scope) => showPage(label, "jobs", filter, scope);

function pauseButton(name, paused, reach, where) {
  const label = `${paused ? "Pause" : "Resume"} it${where}`;
  const subject = reach.route ? `${name} of route ${reach.route}` : name;
  return actionButton(label, () => setPaused(name, paused, reach), { "aria-label": `${label}: ${subject}` });
}

/** Offers the pause of a host that is down, and not paused at nodes. It asks first if the pause stops more than the jobs that wait. */
function offerPause({ host, partial, routes = [], local }, nodes, scope, reach) {
  if (local && !nodes.includes(healthOf(scope).seen_from)) return h("span", {}, `To pause it, open the console of ${nodes.join(", ")}.`);
  const where = local ? ` ${inScope("node")}` : reach;
  if (!partial && routes.length === 0) return pauseButton(host, true, { scope }, where);
  const onclick = () => openDialog({
    title: `Pause all of ${host}${where}?`,
    text: [partial && "Only a path is down. A pause also stops the jobs for the host's other paths. ",
      routes.map((name) => `A pause stops the calls of the route ${name}${local ? " that this node schedules" : ""}. `)],
    submit: "Pause the host",
    danger: true,
    action: () => setPaused(host, true, { scope }),
  });
  const label = `Pause ${partial ? "the whole host" : "it"}${where}`;
  return h("button", { onclick, "aria-label": `${label}: ${host}` }, label);
}

/** A pause holds back only jobs, so the banner of a webhook receiver does not offer one. */
function outage(down, { scope, where, notices }) {
  const { host, target, partial, jobs, webhooks, since, until, error, nodes } = down;
  const waiting = [jobs > 0 && plural(jobs, "job"), webhooks > 0 && plural(webhooks, "webhook")].filter(Boolean);
  const pausedAt = notices.find((n) => n.kind === "paused" && n.subject === host && !n.route)?.nodes ?? [];
  const unpaused = nodes.filter((id) => !pausedAt.includes(id));
  return notice("bad", "Down:", partial && "A path of ",
    `${maskURLs(target)} ${down.paused ? "went down at" : "has been down since"} ${time(since)}. `,
    `Waiting at ${nodes.length > maxShown ? plural(nodes.length, "node") : nodes.join(", ")}: `, h("b", {}, waiting.join(" and ")),
    down.paused ? ". It is paused, so nothing checks whether it is back." : `, which ${jobs + webhooks === 1 ? "begins" : "begin"} to fail at ${time(until)}.`,
    error && ` Last error: ${maskURLs(error)}`,
    buttons(
      jobs > 0 && showJobs("Show its jobs", { target: host, status: "queued" }, scope),
      webhooks > 0 && showJobs("Show its webhooks", { receiver: host, webhook: "pending" }, scope),
      jobs > 0 && unpaused.length > 0 && offerPause(down, unpaused, scope, where(scope))));
}

/** A notice has a scope if this node can end its condition. */
function advice({ kind, subject, route, text, nodes, scope: reach }, { scope, where }) {
  const undelivered = kind === "rejected" || kind === "failed";
  const onlyHere = !route && nodes?.join() === healthOf(scope).seen_from;
  return notice("warn", "Notice:", describe(text), buttons(
    kind === "paused" && reach && pauseButton(subject, false, { scope: reach, route }, where(onlyHere ? "node" : reach)),
    undelivered && showJobs("Show these webhooks", { receiver: subject, webhook: kind }, scope)));
}

/** Shows the first items, and folds the others away. Each part is sorted by key, because the ranks change. */
function firstOf(all, show, noun, key) {
  const sorted = (items) => items.toSorted((a, b) => key(a).localeCompare(key(b)));
  const items = steady(noun, [...sorted(all.slice(0, maxShown)), ...sorted(all.slice(maxShown))], key).map((item) => {
    const element = show(item);
    element.dataset.key = key(item); // keeps the focus on the same subject
    return element;
  });
  const rest = items.slice(maxShown);
  return [items.slice(0, maxShown), rest.length > 0 && h("details", { "data-key": noun },
    h("summary", {}, plural(rest.length, `more ${noun}`)), rest)];
}

function routeProblem({ kind, region, text }, scope) {
  const traffic = showPage("Show the traffic", "traffic", {}, region && !isOwnRegion(region, scope) ? "fleet" : scope);
  const [tone, title] = kind === "overloaded" ? ["warn", "Overload:"] : ["bad", "Fault:"];
  return notice(tone, title, describe(text), buttons(traffic));
}

function isOwnRegion(region, scope) {
  const { regions, seen_from: self } = healthOf(scope);
  return regions.some(({ name, nodes }) => name === region && nodes.some(({ id }) => id === self));
}

/** Returns the banners of the routes that are down, failing or overloaded in any region. */
export function routeNotices(scope) {
  const key = ({ kind, route, region }) => `${kind} ${route} ${region}`; // overloaded sorts after down and failing
  const problems = (healthOf(scope).route_problems ?? []).toSorted((a, b) => key(a).localeCompare(key(b)));
  return firstOf(problems, (problem) => routeProblem(problem, scope), "route", key);
}

function elsewhereNotice(hosts) {
  const onclick = () => {
    setScope("fleet");
    reload();
  };
  return notice("bad", "Down in another region:", hosts.slice(0, maxShown).join(", "),
    hosts.length > maxShown && ` and ${hosts.length - maxShown} more`, buttons(h("button", { onclick }, "Show all regions")));
}

/** Reports whether the node has found nothing wrong in any region. */
export function isAllClear(scope) {
  const { faults, route_problems: routes, down_hosts: down, down_elsewhere: elsewhere } = healthOf(scope);
  return faults?.length === 0 && !routes && !down && !elsewhere;
}

/** Returns the banners of a scope. kinds selects its notices, and without any, all are shown. */
export function faultNotices(scope, ...kinds) {
  const { faults = [], regions = [], route_problems: routes = [], down_hosts: down = [], down_elsewhere: elsewhere,
    notice_details: notices = [] } = healthOf(scope);
  const context = { scope, notices, where: (of) => (regions.length > 1 ? ` ${inScope(of)}` : "") };
  const others = faults.filter((text) => !routes.some((problem) => problem.text === text));
  const selected = notices.filter((n) => kinds.length === 0 || kinds.includes(n.kind));
  return [
    steady("faults", others, String).map((text) => notice("bad", "Fault:", describe(text))),
    routeNotices(scope),
    firstOf(down, (host) => outage(host, context), "outage", ({ host }) => host),
    elsewhere && elsewhereNotice(elsewhere),
    firstOf(selected, (details) => advice(details, context), "notice", (n) => n.command ?? n.text),
  ];
}
