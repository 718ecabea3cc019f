// The routes page: the quotas, waits and tokens of each API key and model, and the state of each backend.

import { actionButton } from "../actions.js";
import { get } from "../api.js";
import { actions, badge, card, code, empty, field, filters, heading, link, meter, missingNodes, muted, note, table } from "../components.js";
import { h } from "../dom.js";
import { compact, count, duration, isUnlimited, percent, plural } from "../format.js";
import { href } from "../router.js";
import { covered, inScope, scope } from "../scope.js";
import { maskURLs } from "../secrets.js";
import { limitName, perMinute, quotaName, timeToDrain } from "./bottleneck.js";
import { refreshFaults, routeNotices } from "./faults.js";
import { failureNote, inRegion, limitList } from "./target-columns.js";
import { editLimitsOf, setPaused } from "./targets.js";

const maxRows = 50;
const maxModels = 5;
const maxQuotas = 2;

export const title = "Routes";

export async function load({ parameters }) {
  refreshFaults(scope());
  try {
    return await get("routes", { user_id: parameters.user_id, scope: scope() });
  } catch (error) {
    if (error.status !== 403) throw error;
    return { forbidden: true };
  }
}

export function view(report, { parameters, stats }) {
  const { routes, forbidden } = report;
  const top = heading(title, !forbidden
    && `The calls of ${covered(report)} since each started, by API key and model. The rows omit jobs and batches.`);
  if (routes?.length === 0) {
    return [top, empty("No routes", "A route puts the node between an SDK and its API. Name one in the YAML file:",
      'routes:\n  openai: {url: "https://api.openai.com"}')];
  }
  return [
    top,
    routeNotices(scope()),
    missingNodes(report.missing_nodes),
    filters("routes", field("User ID", { name: "user_id", value: parameters.user_id ?? "" })),
    forbidden ? empty("Enter a user ID", "Counting the calls of all users needs an admin token.")
      : routes.map((r) => route(r, report, stats.time)),
  ];
}

function route(r, report, now) {
  const { name, down, paused, url, listen, pool_id: pool, owner_id: owner, in_flight: inFlight, waiting = 0 } = r;
  const { keys, backends = [], prompt_cache: cache } = r;
  const isHere = r.region === report.region; // the node changes only the routes of its own file
  const listed = keys.length > maxRows ? keys.toSorted((a, b) => b.waiting - a.waiting || b.calls - a.calls).slice(0, maxRows) : keys;
  return card({
    title: inRegion(name, r.region, report),
    aside: muted([(paused || down) && [badge(paused ? "paused" : "down"), " "], code(listen ?? `/via/${name}`),
      ` → ${pool ? `pool ${pool}` : maskURLs(url)} · ${count(waiting)} waiting`, inFlight > 0 && inFlightNote(inFlight, keys),
      owner && ` · scheduled by ${owner}`,
      cache && ` · ${percent(cache.hit_rate)} cache hits${cache.estimated ? " (estimated)" : ""}`]),
    footer: keys.length + backends.length > 0 && [link(href("jobs", { target: pool ? `pool@${pool}` : new URL(url).host }), "Show jobs"),
      keys.length > maxRows && ` · The ${maxRows} busiest of ${count(keys.length)} keys and models.`,
      backends.length > maxRows && ` · ${maxRows} of ${count(backends.length)} backends.`],
  },
  r.host && h("div", { class: "route-limits" }, h("div", {}, limitList(r.limits)), isHere && routeButtons(r, report)),
  keys.length > 0 ? table(columns(now, pool), listed, (k) => `${k.key} ${k.model}`) : h("p", { class: "muted" }, "No calls yet."),
  backends.length > 0 && backendTable(isHere && name, backends, now));
}

function routeButtons({ name, host, paused }, { scope: reach }) {
  const label = `${paused ? "Resume" : "Pause"}${reach === "fleet" ? ` ${inScope(reach)}` : ""}`;
  return actions(
    actionButton(label, () => setPaused(host, !paused, { scope: reach, route: name }),
      { "aria-label": `${label}: route ${name}`, "data-key": "pause" }),
    actionButton("Limits", () => editLimitsOf(host, reach), { "aria-label": `Limits of route ${name}` }));
}

/** The rows count only the calls of waiting clients, and the total is the one on the targets page. */
function inFlightNote(total, keys) {
  const others = keys.reduce((rest, k) => rest - k.in_flight, total);
  return ` · ${count(total)} in flight${others > 0 ? `, ${count(others)} of them not listed below` : ""}`;
}

/** Without routeName, the backends have no buttons. */
function backendTable(routeName, backends, now) {
  const isWell = (b) => b.health === "healthy" && !b.recent_failures;
  const unhealthyFirst = backends.toSorted((a, b) => isWell(a) - isWell(b));
  const shown = [...backendColumns(now), ...(backends[0].load ? loadColumns : [])];
  if (backends.some((b) => b.prompt_cache)) shown.push({ label: "Cache hits", kind: "number", cell: cacheHits });
  if (backends[0].load && routeName) shown.push({ label: "Actions", kind: "number wide", cell: (b) => pauseButton(routeName, b) });
  return table(shown, backends.length > maxRows ? unhealthyFirst.slice(0, maxRows) : backends, (b) => b.name);
}

function health(backend) {
  const state = backend.health.replace("_", " ");
  const failures = backend.recent_failures;
  const shown = failures && state === "healthy" ? badge("errors", "bad") : badge(state);
  if (!backend.paused) return [shown, failureNote(failures)];
  const left = backend.load?.in_flight;
  return left > 0 ? [badge("draining"), note(`${plural(left, "call")} left`)] : [badge("paused"), note(state)];
}

function pauseButton(routeName, { name, paused }) {
  const label = paused ? "Resume" : "Pause";
  const toggle = () => setPaused(name, !paused, { route: routeName });
  return actions(actionButton(label, toggle, { "aria-label": `${label} ${name}`, "data-key": `${routeName} ${name}` }));
}

const backendColumns = (now) => [
  { label: "Backend", kind: "wide", cell: backendName },
  { label: "Health", kind: "short", cell: health },
  { label: "Models", kind: "wide", cell: models },
  { label: "Remaining quota", kind: "short wide", cell: (b) => backendQuotas(b, now) },
];

const loadColumns = [
  { label: "In flight", kind: "number", cell: ({ load }) => [count(load.in_flight), backendLimit(load)] },
  { label: "Share", kind: "number", cell: ({ load }) => [percent(load.share), note(plural(load.calls, "call"))] },
];

function backendLimit({ total_concurrent: total, max_concurrent: current }) {
  return note(total ? `of ${count(total)}` : current && `of ${count(current)} (auto)`);
}

function cacheHits({ prompt_cache: cache }) {
  if (!cache) return muted("–");
  return [percent(cache.hit_rate), note(`of ${compact(cache.prompt_tokens)} tokens`), note(cache.estimated && "estimated")];
}

function backendName({ name, url, spill_after_ms: spillAfter }) {
  return [name, note(url && !name.startsWith(url) && maskURLs(url)), note(spillAfter && `gets calls that would wait ${duration(spillAfter)}`)];
}

function models({ models: names }) {
  if (names.length === 0) return muted("not known");
  return [names.slice(0, maxModels).join(", "), note(names.length > maxModels && `and ${count(names.length - maxModels)} more`)];
}

/** Shows the quotas of which the smallest share remains. */
function backendQuotas({ quotas }, now) {
  if (quotas.length === 0) return muted("no quota reported");
  const left = (q) => q.remaining / Math.max(q.limit, 1);
  return quotas.toSorted((a, b) => left(a) - left(b)).slice(0, maxQuotas).map((q) => quota(q, now));
}

const columns = (now, pool) => [
  { label: "Model", kind: "wide", cell: (k) => [k.model, note(k.key ? ["key ", code(k.key)] : "no key")] },
  { label: "Remaining quota", kind: "short wide", cell: (k) => keyQuotas(k, now, pool) },
  { label: "Waiting", kind: "number", cell: (k) => [count(k.waiting), note(`${count(k.in_flight)} in flight`)] },
  { label: "Time to drain", kind: "number", cell: (k) => [timeToDrain(k), k.bottleneck && pace(k.bottleneck)] },
  { label: "Calls", kind: "number", cell: (k) => [count(k.calls), note(k.failed > 0 && `${count(k.failed)} failed`)] },
  { label: "429s absorbed", kind: "number", cell: (k) => count(k.throttled) },
  { label: "Tokens", kind: "number", cell: tokens },
  { label: "Wait", kind: "number", cell: waits },
];

function keyQuotas({ quotas }, now, pool) {
  return quotas.length > 0 ? quotas.map((q) => quota(q, now)) : muted(pool ? "see the backends" : "no quota reported");
}

function quota(q, now) {
  return h("div", {}, meter(q.remaining, q.limit), `${compact(q.remaining)} of ${compact(q.limit)}`,
    note([quotaName(q), q.model && ` for ${q.model}`, q.remaining < q.limit && `, reset in ${duration(Math.max(q.reset_at - now, 1000))}`]));
}

function pace(bottleneck) {
  if (bottleneck.wait_reason) return note(limitName(bottleneck));
  if (isUnlimited(bottleneck.rps)) return note("waits for a backend");
  return [note(bottleneck.rps && `at ${perMinute(bottleneck.rps)}`), note(limitName(bottleneck))];
}

/** Input includes the cache reads that some providers report apart, as it does on the users page. */
function tokens({ input_tokens: reported, cache_read_tokens: cacheReads, output_tokens: output }) {
  const input = reported + cacheReads;
  return input + output > 0 ? [compact(input + output), note(`${compact(input)} in`), note(`${compact(output)} out`)] : muted("–");
}

function waits(k) {
  if (k.calls === 0) return muted("–");
  const wait = (ms) => `${k.waits_at_most ? "≤ " : ""}${duration(ms)}`;
  return [muted("p50 "), wait(k.wait_p50_ms), note(`p90 ${wait(k.wait_p90_ms)}`), note(`p99 ${wait(k.wait_p99_ms)}`)];
}
