// The WebSockets page: this node's connections against their limits, and the recorded sessions.

import { openDialog } from "../actions.js";
import { get } from "../api.js";
import { card, empty, facts, field, heading, notice, tiles } from "../components.js";
import { h } from "../dom.js";
import { count, rate } from "../format.js";
import { navigate, reload } from "../router.js";
import { loadSessions, sessionList } from "./sessions.js";

export const title = "WebSockets";
export const fixedScope = "The list has only this region's sessions, because each region lists its own store. " +
  "Open by ID and a user's page cover all regions.";

// The totals are live. The list is a snapshot, because it scans the store of every member.
export async function load({ parameters }, last) {
  const { websocket } = await get("health");
  return { websocket, list: websocket?.enabled && (last?.list || await loadSessions(parameters.cursor)) };
}

export function view({ websocket: ws, list }, { parameters, stats }) {
  const top = heading(title, "This node's connections, and the recorded sessions.",
    ws?.enabled && [h("button", { onclick: openByID }, "Open by ID"), h("button", { onclick: reload }, "Refresh")]);
  if (!ws?.enabled) return [top, empty("WebSockets are off", "This setting turns them on:", "AQUIFER_WS_ENABLED=true")];
  const limit = (n) => (n > 0 ? `of at most ${count(n)}` : "no limit");
  return [
    top,
    ws.draining && notice("warn", "The node is shutting down.", "The node accepts no new sessions."),
    tiles(
      ["Clients", count(ws.clients), limit(ws.max_client_connections)],
      ["Backend connections", count(ws.active_upstreams), limit(ws.effective_max_upstreams)],
      ["Waiting", count(ws.waiting), "for a backend connection"]),
    card({ title: "Pace of new backend connections" }, facts([
      ["In effect", rate(ws.effective_connect_rps)],
      ["Configured", rate(ws.connect_rps)],
      ["Slow start", `begins at ${rate(ws.slow_start_rps)}, now at ${rate(ws.current_ramp_rps)}`],
    ])),
    sessionList(list, parameters, stats.time),
  ];
}

function openByID() {
  openDialog({
    title: "Open a session",
    text: "The node looks in all regions. A chat at a site also needs its user and its route.",
    fields: [
      field("Session ID", { name: "session_id", required: true }),
      field("User ID, if it has a user", { name: "user_id" }),
      field("Route, if it is at a site", { name: "route" }),
      field("Host, if the route serves several", { name: "host" }),
    ],
    submit: "Open",
    action: (values) => navigate("websockets/session",
      Object.fromEntries(Object.entries(values).map(([name, value]) => [name, value.trim()]))),
  });
}
