// Reloads a job's page at each of the job's events, without affecting the job's webhook.

import { openStream } from "./api.js";
import { reload } from "./router.js";

let connection = null; // the AbortController of the current page's stream

function stop() {
  connection?.abort();
  connection = null;
}

addEventListener("hashchange", stop);
document.addEventListener("visibilitychange", stop); // a browser has only six connections to a node, for all tabs

/** Observes a job until the operator leaves its page. If the stream fails, the page is still polled. */
export async function observe(id) {
  if (connection || document.hidden || !location.hash.includes(id)) return;
  const own = (connection = new AbortController());
  try {
    const response = await openStream(`jobs/${id}/stream?observe=true`, own.signal);
    const reader = response.body.getReader();
    while (!(await reader.read()).done) reload();
  } catch {
    // the poll reports a lost connection
  } finally {
    own.abort();
  }
}
