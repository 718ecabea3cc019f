// The users page: who has used the routes, who waits, and each user's limits.

import { get, token } from "../api.js";
import { dayMS } from "../chart.js";
import { card, empty, field, filters, heading, link, meter, missingNodes, muted, note, table, tiles } from "../components.js";
import { h } from "../dom.js";
import { compact, count, elapsed, percent, plural } from "../format.js";
import { href } from "../router.js";
import { shortUser } from "./job-summary.js";
import { dailySamples, liveSamples, sum, totals, usageCharts, utcDay } from "./usage-charts.js";
import { reasonName } from "./wait-reasons.js";

const maxRows = 50;
const restMS = 1500; // each load makes the node ask its whole cluster
const units = { total_tokens: "tokens", backend_seconds: "backend time", calls: "calls" };
const ranges = [{ label: "Today" }, { label: "7 days", days: 7 }, { label: "31 days", days: 31 }];

export const title = "Users";
export const fixedScope = "Usage always covers all regions, as the daily limits do.";

export async function load({ parameters: { user_id, days } }) {
  const range = ranges.find((r) => r.days === Number(days)) ?? ranges[0];
  const from = range.days ? utcDay(Date.now() - (range.days - 1) * dayMS) : "today";
  try {
    const [report, current] = await Promise.all([get("usage", { from, user_id }), get("users", { user_id, scope: "fleet" })]);
    const loadedAt = Date.now();
    const samples = range.days
      ? dailySamples(range.days, report.usage, loadedAt)
      : liveSamples(`${token.get()} ${user_id}`, report.usage, loadedAt);
    const regions = (report.missing_regions ?? []).map((name) => `region ${name}`);
    const missing = [...new Set([...report.missing_nodes, ...(current.missing_nodes ?? []), ...regions])];
    return { range, users: byUser(report.usage, current.users), samples, missing, loadedAt };
  } catch (error) {
    if (error.status !== 400 && error.status !== 403) throw error;
    return { range, error };
  }
}

export const isLive = ({ error, loadedAt }) => !error && Date.now() - loadedAt > restMS;

/** Joins the rows of GET /usage and GET /users into one for each user, the largest first. */
function byUser(usage, current) {
  const [used, active] = [usage, current].map((rows) => Map.groupBy(rows, (row) => row.user_id));
  const users = [...new Set([...used.keys(), ...active.keys()])].map((id) => {
    const routes = active.get(id) ?? [];
    return { id, routes, waiting: sum(routes, "waiting"), running: sum(routes, "running"), ...totals(used.get(id) ?? []) };
  });
  const unit = unitOf(users);
  return users.sort((a, b) => b[unit] - a[unit] || b.calls - a.calls || a.id.localeCompare(b.id));
}

/** Returns what compares the users. Not every API has tokens, so they count only if all who have used a backend have some. */
function unitOf(users) {
  const served = users.filter((user) => user.calls > user.failures);
  return Object.keys(units).find((name) => served.length > 0 && served.every((user) => user[name] > 0)) ?? "calls";
}

export function view(data, { parameters }) {
  const rangeLink = (r) => h("a", {
    class: "button", href: href("users", { ...parameters, days: r.days }), "aria-current": r === data.range && "true",
  }, r.label);
  return [
    heading(title, "Calls and batches through all routes and nodes. A day starts at midnight UTC.", ranges.map(rangeLink)),
    missingNodes(data.missing),
    filters("users", field("User ID", { name: "user_id", value: parameters.user_id ?? "" }),
      h("input", { type: "hidden", name: "days", value: parameters.days ?? "" })),
    results(data, parameters.user_id),
  ];
}

function results({ range, users, samples, error }, id) {
  const when = range.days ? `in ${range.label}` : "today";
  if (error) return empty("Enter a user ID", `The node responded: ${error.message}.`);
  if (users.length === 0) {
    return empty(`No calls ${when}`, ["A user appears here with their first call through a route. ",
      id && link(href("user", { user_id: id }), "See this user's jobs and sessions")]);
  }
  const all = totals(users);
  const unit = unitOf(users);
  const share = (user, of = unit) => user[of] / all[of];
  const footer = users.length > maxRows && `${maxRows} of ${count(users.length)} users: those who wait, and the largest. Search to find the others.`;
  const figures = [
    [`Tokens ${when}`, compact(all.total_tokens), inAndOut(all)],
    [`Calls ${when}`, count(all.calls), `${count(all.failures)} failed`],
    ["Waiting now", count(sum(users, "waiting")), `and ${count(sum(users, "running"))} running`],
  ];
  if (all.streams > 0) {
    figures.push(["First token", elapsed((1000 * all.first_token_seconds) / all.streams), `mean of ${plural(all.streams, "stream")}`]);
  }
  const compares = users.length > 1 && all.calls > 0;
  if (compares) {
    figures.unshift([`Used the most ${when}`, userName(users[0]), `${percent(share(users[0]))} of all ${units[unit]}`]);
  }
  return [
    tiles(...figures),
    card({ footer }, table(columns(compares && share), users.toSorted((a, b) => b.waiting - a.waiting).slice(0, maxRows), (user) => user.id)),
    usageCharts(samples, range.days ? "day" : "minute"),
    note(!range.days && "Today's charts start when this page is opened. Choose 7 days to see earlier usage."),
  ];
}

const inAndOut = (used) => `${compact(used.input_tokens)}\u00a0in, ${compact(used.output_tokens)}\u00a0out`;
const userName = ({ id }) => h("span", { class: "clip", title: id }, shortUser(id));

const columns = (share) => [
  { label: "User", kind: "wide", cell: (u) => link(href("user", { user_id: u.id }), userName(u)) },
  share && { label: "Share", kind: "short", cell: (u) => [meter(share(u), 1), percent(share(u))] },
  { label: "Tokens", kind: "number", cell: tokens },
  { label: "Backend time", kind: "number", cell: (u) => backendTime(u, share) },
  { label: "Calls", kind: "number", cell: (u) => [count(u.calls), note(u.failures > 0 && `${count(u.failures)} failed`)] },
  { label: "Mean wait", kind: "number", cell: (u) => (u.calls > 0 ? elapsed((1000 * u.wait_seconds) / u.calls) : muted("–")) },
  { label: "Running", kind: "number", cell: (u) => count(u.running) },
  { label: "Waiting", kind: "number", cell: waiting },
  { label: "Limits", kind: "wide", cell: limits },
].filter(Boolean);

function tokens(user) {
  return [count(user.total_tokens), note(inAndOut(user)),
    note(user.cached_tokens > 0 && `${percent(user.cached_tokens / user.input_tokens)} of input cached`),
    note(user.estimated_calls > 0 && `${plural(user.estimated_calls, "call")} estimated`)];
}

function backendTime(user, share) {
  if (!user.backend_seconds) return muted("–");
  return [elapsed(1000 * user.backend_seconds), note(share && `${percent(share(user, "backend_seconds"))} of all`)];
}

function waiting(user) {
  if (user.waiting === 0) return "0";
  const [longest] = user.routes.filter((r) => r.waiting > 0).sort((a, b) => b.longest_wait_seconds - a.longest_wait_seconds);
  return [count(user.waiting), note(`up to ${elapsed(1000 * longest.longest_wait_seconds)}`),
    note(longest.wait_reason && reasonName(longest.wait_reason))];
}

function limits({ routes }) {
  const limited = routes.filter((r) => Object.values(r.limits ?? {}).some(Boolean));
  return limited.length > 0 ? limited.map(routeLimits) : muted("none");
}

function routeLimits({ route, tokens_today: used, limits: { max_concurrent: slots, tpm, tokens_per_day: daily } }) {
  const texts = [slots && `${count(slots)} at a time`, tpm && `${compact(tpm)} tokens/min`, daily && `${compact(daily)} tokens/day`];
  return h("div", {}, muted(`${route}: `), texts.filter(Boolean).join(", "),
    note(daily && [meter(used, daily), used >= daily ? "spent until midnight UTC" : `${compact(used)} used today`]));
}
