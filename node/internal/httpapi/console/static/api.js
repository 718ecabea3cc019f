// Calls the node's HTTP API, with the token that the operator entered in this tab.

import { plural } from "./format.js";

const tokenKey = "aquifer.token";
const timeoutMS = 15_000;
const base = new URL("..", import.meta.url); // relative, so that a proxy may serve the node under a path prefix

export const apiURL = (path) => new URL(path, base);

export const token = {
  get: () => sessionStorage.getItem(tokenKey),
  set: (value) => sessionStorage.setItem(tokenKey, value),
  clear: () => sessionStorage.removeItem(tokenKey),
};

/** A failed request. status is 0 if the node did not respond. */
export class APIError extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** Returns "?name=value&…" for the parameters that have a value, or "" if none has. */
export function query(parameters) {
  const text = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value)).toString();
  return text && `?${text}`;
}

export const get = (path, parameters = {}) => request("GET", path + query(parameters));
export const getText = (path, parameters) => request("GET", path + query(parameters), undefined, "text");
export const post = (path, body) => request("POST", path, JSON.stringify(body));
export const put = (path, body) => request("PUT", path, JSON.stringify(body));
export const remove = (path) => request("DELETE", path);

/** Posts a filter until its last page, and returns the number of items in the pages' lists with noun, such as "2 webhooks". */
export async function postPages(path, filter, list, noun, body) {
  const skipped = new Set();
  let done = 0;
  let cursor;
  try {
    do {
      const page = await post(path + query({ ...filter, cursor }), body);
      done += page[list].length;
      for (const node of page.skipped_nodes ?? []) skipped.add(`${node.node_id.includes(" ") ? "" : "node "}${node.node_id} was skipped: ${node.error}`);
      cursor = page.next_cursor;
    } while (cursor);
    if (skipped.size > 0) throw new APIError(0, [...skipped].join("; "));
  } catch (error) {
    if (done > 0) error.message = `Stopped after ${plural(done, noun)}: ${error.message}`;
    throw error;
  }
  return plural(done, noun);
}

export const openStream = (path, signal) => fetch(apiURL(path), { headers: tokenHeader(), cache: "no-store", signal });

const tokenHeader = () => (token.get() ? { "X-Aqueduct-Token": token.get() } : {});

/** Saves a response as a file. It fails, and saves nothing, if the response is cut off. */
export async function download(path, filename) {
  const url = URL.createObjectURL(await request("GET", path, undefined, "blob"));
  Object.assign(document.createElement("a"), { href: url, download: filename }).click();
  setTimeout(URL.revokeObjectURL, timeoutMS, url);
}

async function request(method, path, body, format = "json") {
  const signal = format === "blob" ? undefined : AbortSignal.timeout(timeoutMS); // a download may take minutes
  let response;
  try {
    response = await fetch(apiURL(path), { method, headers: tokenHeader(), body, cache: "no-store", signal });
  } catch {
    throw new APIError(0, "the node did not respond");
  }
  const data = await response[response.ok ? format : "json"]().catch(() => null); // a proxy's error page is not JSON
  if (response.ok && data) return data;
  if (response.ok && format === "blob") throw new APIError(0, "the response was cut off");
  throw new APIError(response.status, data?.error ?? `unexpected response with status ${response.status}`);
}
