// Calls the node's HTTP API, with the token that the operator entered in this tab.

const tokenKey = "aquifer.token";
const timeoutMS = 15_000;
const changeTimeoutMS = 150_000; // the node waits two minutes for another region to change a page of jobs
const base = new URL("..", import.meta.url); // relative, so that a proxy may serve the node under a path prefix

export const apiURL = (path) => new URL(path, base);

export const token = {
  get: () => sessionStorage.getItem(tokenKey),
  set: (value) => sessionStorage.setItem(tokenKey, value),
  clear: () => sessionStorage.removeItem(tokenKey),
};

let latestDate;

/** Returns the node's time at its latest response, in Unix ms, rounded down to a second. */
export const nodeTime = () => Date.parse(latestDate) || Date.now();

/** A failed request. status is 0 if the node did not respond. retryMS is how long to wait before a repeat. */
export class APIError extends Error {
  constructor(status, message, retryMS) {
    super(message);
    this.status = status;
    this.retryMS = retryMS;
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

/** Deletes a user from the whole fleet, which may take minutes. */
export const removeUser = (id, host) =>
  request("DELETE", `users/${encodeURIComponent(id)}${query({ host })}`, undefined, "json", changeTimeoutMS);

/** Deletes one page of the jobs that match a filter. */
export const removePage = (path, filter) => request("DELETE", path + query(filter), undefined, "json", changeTimeoutMS);

/** Changes one page of the jobs that match a filter. */
export const postPage = (path, filter, body) =>
  request("POST", path + query(filter), JSON.stringify(body), "json", changeTimeoutMS);

export const openStream = (path, signal) => fetch(apiURL(path), { headers: tokenHeader(), cache: "no-store", signal });

const tokenHeader = () => (token.get() ? { "X-Aqueduct-Token": token.get() } : {});

/** Saves a response as a file. It fails, and saves nothing, if the response is cut off or check throws for its Blob. */
export async function download(path, filename, check) {
  const blob = await request("GET", path, undefined, "blob").catch((error) => {
    throw error.status === 0 ? new Error(error.message) : error; // it has changed nothing, so its outcome is known
  });
  await check?.(blob);
  save(blob, filename);
}

export function save(blob, filename) {
  const url = URL.createObjectURL(blob);
  Object.assign(document.createElement("a"), { href: url, download: filename }).click();
  setTimeout(URL.revokeObjectURL, timeoutMS, url);
}

async function request(method, path, body, format = "json", limitMS = timeoutMS) {
  const signal = format === "blob" ? undefined : AbortSignal.timeout(limitMS); // a download may take minutes
  let response;
  try {
    response = await fetch(apiURL(path), { method, headers: tokenHeader(), body, cache: "no-store", signal });
  } catch {
    throw new APIError(0, "the node did not respond");
  }
  latestDate = response.headers.get("Date");
  const data = await response[response.ok ? format : "json"]().catch(() => null); // a proxy's error page is not JSON
  if (response.ok && data) return data;
  if (response.ok && (format === "blob" || method !== "GET")) throw new APIError(0, "the response was cut off");
  if (method !== "GET" && response.status >= 500 && !data?.error) { // the node may have acted
    throw new APIError(0, `a proxy has responded with status ${response.status}`);
  }
  const retryMS = 1000 * (Number(response.headers.get("Retry-After")) || 1);
  throw new APIError(response.status, data?.error ?? `unexpected response with status ${response.status}`, retryMS);
}
