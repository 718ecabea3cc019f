// The WebSockets page: this node's sessions against their limits.

import { get } from "../api.js";
import { card, empty, facts, heading, notice, tiles } from "../components.js";
import { count, rate } from "../format.js";

export const title = "WebSockets";

export const load = () => get("health");

export function view({ websocket: ws }) {
  const top = heading(title, "The sessions that this node proxies.");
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
  ];
}
