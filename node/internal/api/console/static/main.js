// Polls the node and shows the current page.
//
// A page is a module in views/ that exports:
//   title               the page's name
//   load(route, last)   fetches the page's data; last is the data on the screen, unless the operator has acted
//   view(data, route)   returns the page's elements; route.stats is the latest response of GET /stats
//   isLive(data)        optional; false stops the polling of load until the operator acts
//   fixedScope          optional; a sentence that says what the page covers and why. Any other page follows scope().

import { get, token } from "./api.js";
import { badge, empty, link, notice } from "./components.js";
import { render } from "./dom.js";
import { currentRoute, href } from "./router.js";
import { loadRegions, scopeControl } from "./scope.js";
import * as batches from "./views/batches.js";
import * as cluster from "./views/cluster.js";
import * as job from "./views/job.js";
import * as jobs from "./views/jobs.js";
import * as overview from "./views/overview.js";
import * as pools from "./views/pools.js";
import * as regions from "./views/regions.js";
import * as routes from "./views/routes.js";
import { signIn } from "./views/sign-in.js";
import * as targets from "./views/targets.js";
import * as traffic from "./views/traffic.js";
import * as transcript from "./views/transcript.js";
import * as user from "./views/user.js";
import * as users from "./views/users.js";
import * as websockets from "./views/websockets.js";

const pollMS = 1000;
const pages = new Map(Object.entries({ "": overview, traffic, routes, user, users, targets, jobs, batches, pools, cluster, regions, websockets }));
const itemPages = new Map(Object.entries({ jobs: job, websockets: transcript }));
const notFound = {
  title: "Not found",
  load: () => ({}),
  view: () => empty("This page does not exist", link(href(""), "Go to the overview")),
};

const element = (id) => document.getElementById(id);

let shown = null; // { hash, page, data } of the page on the screen
let latestRefresh = 0;
let timer;
let userToken; // the latest token that has turned out to be a user token

/** Updates the screen and schedules the next poll. A slow node therefore never has more than one poll waiting. */
async function refresh({ force = false } = {}) {
  clearTimeout(timer);
  const thisRefresh = ++latestRefresh;
  const hash = location.hash;
  const route = currentRoute();
  const page = (route.id && itemPages.get(route.page)) || (pages.get(route.page) ?? notFound);
  const polled = !force && shown?.hash === hash ? shown.data : undefined;
  const reuse = polled && (document.hidden || page.isLive?.(shown.data) === false);
  try {
    const [stats, data] = await Promise.all([loadStats(), reuse ? shown.data : page.load(route, polled), loadRegions()]);
    if (thisRefresh !== latestRefresh) return;
    showPage({ hash, page, data }, { ...route, stats });
  } catch (error) {
    if (thisRefresh !== latestRefresh) return;
    if (error.status === 401) return showSignIn(); // polling resumes with a new token
    if (error.status === 403 && page === overview) return location.replace(href("jobs")); // a user token
    if (error.status === 403) return showForbidden(error); // polling resumes on another page
    showError(error, hash);
  }
  timer = setTimeout(refresh, pollMS);
}

/** A user token cannot read the node's totals, and the pages that it can open need only the time. */
async function loadStats() {
  if (userToken && userToken === token.get()) return { time: Date.now() }; // each 403 would count as a rejected request
  try {
    return await get("stats");
  } catch (error) {
    if (error.status !== 403 || !token.get()) throw error;
    userToken = token.get();
    return { time: Date.now() };
  }
}

function showPage(next, route) {
  const view = element("view");
  const previous = shown;
  shown = next;
  if (previous?.page !== next.page) view.replaceChildren();
  render(view, next.page.view(next.data, route));
  showStatus(route.stats.draining ? badge("draining") : badge("connected", "good"));
  render(element("scope"), scopeControl(next.page.fixedScope, next.data ?? {}));
  document.title = `${next.page.title} · Aquifer`;
  if (previous && previous.hash !== next.hash) {
    view.querySelector("form")?.reset(); // shows the filters of the new URL
    scrollTo(0, 0);
    if (document.activeElement === document.body) focusContent();
  }
}

function showSignIn() {
  shown = null;
  const rejected = token.get() !== null;
  if (!rejected && document.querySelector(".sign-in")) return; // keeps the form's message
  token.clear();
  closeDialog();
  element("view").replaceChildren(signIn(rejected));
  element("view").querySelector("input").focus();
  showStatus(badge("signed out"));
}

function showForbidden(error) {
  shown = null;
  element("view").replaceChildren(empty("This page is not available", [`The node responded: ${error.message}. `, link(href("jobs"), "Go to the jobs")]));
  showStatus(badge("connected", "good"));
}

/** Shows an error above the page. The page's last data stays visible, unless the operator has gone to another page. */
function showError(error, hash) {
  if (shown?.hash !== hash) {
    shown = null;
    render(element("view"));
  }
  const [state, title] = error.status === 0 ? ["offline", "Connection lost:"] : ["error", "This page could not be loaded:"];
  showStatus(badge(state, "bad"), notice("bad", title, `${error.message}. The console keeps trying.`));
}

function showStatus(state, problem) {
  render(element("connection"), state);
  if (!shown) render(element("scope"));
  render(element("banner"), problem);
  element("view").classList.toggle("stale", Boolean(problem));
  element("sign-out").hidden = token.get() === null;
  for (const tab of document.querySelectorAll("nav a")) {
    tab.ariaCurrent = tab.hash === href(currentRoute().page) ? "page" : null;
  }
}

const closeDialog = () => document.querySelector("dialog")?.close();
const focusContent = () => document.querySelector("main").focus({ preventScroll: true });

element("skip").onclick = focusContent;
element("sign-out").onclick = () => {
  token.clear();
  clearTimeout(timer);
  latestRefresh++; // discards a poll in flight
  showSignIn(); // without a request, because the node may be unreachable
};
addEventListener("hashchange", () => {
  closeDialog(); // it concerns the page that the operator has left
  refresh();
});
addEventListener("reload", () => refresh({ force: true }));
refresh();
