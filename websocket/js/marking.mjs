// Decides which requests get the ID that lets a node keep their responses.

import { REACT_NATIVE } from "./aquifer.mjs";
import { transport } from "./stream-handle.mjs";
import { isCovered, isExcluded, isListed, reportUnlisted } from "./tag-paths.mjs";

const STREAM_TYPES = /event-stream|ndjson|jsonl|json-seq|stream\+json/i;
const TEXT_TYPES = /json|text\/plain|urlencoded/i;
// Names of parameters and headers, such as X-Amz-Signature and Azure's sig.
const SIGNATURE_NAME = /signature|hmac|(^|[-_])sign?$|^(hdnts|__token__)$/i;
const SIGNED_AUTHORIZATION = /signature=|^(\S*hmac\S*|AWS|Digest|Hawk|Nostr|SharedKey\w*) /i;
/** @type {(keyof Request & keyof RequestInit)[]} */
const REQUEST_OPTIONS = ["cache", "credentials", "headers", "integrity", "keepalive", "method", "mode", "redirect", "referrer", "referrerPolicy", "signal"];
const WITHOUT_NODE_MS = 60_000;
const MAX_EXEMPTIONS = 1000;

/** @type {Map<string, number>} Until when a URL gets no mark. One without a query covers all queries. */
const exemptions = new Map();
let warnedOfTransport = false;

/** @param {string | URL} address */
export function absoluteUrl(address) {
  return new URL(address, globalThis.document?.baseURI ?? globalThis.location?.href);
}

/**
 * @param {URL} url
 * @param {boolean} [named] The request has a replayName, which needs no entry in data-paths.
 */
export function mayMarkUrl(url, named = false) {
  const inPage = globalThis.location && !REACT_NATIVE; // Expo Router sets a location
  const foreign = inPage && url.origin !== (globalThis.origin ?? location.origin); // they differ in a sandboxed frame
  if (foreign || !/^https?:$/.test(url.protocol) || url.username) return false;
  if (named ? isExcluded(url.pathname) : !isCovered(url.pathname)) return false;
  if ([url.href, url.origin + url.pathname].some((key) => (exemptions.get(key) ?? 0) > Date.now())) return false;
  // The module may have marked it already, in a page that has the script too.
  return ![...url.searchParams.keys()].some((name) => name === "aqueduct_stream" || SIGNATURE_NAME.test(name));
}

/**
 * Merges the arguments of fetch if the request should be marked. Otherwise it returns undefined, and has consumed nothing.
 *
 * A request is ordinary if nothing shows that it is a chat: it may as well save a form, and so must fail as promptly as without a mark.
 *
 * @param {Request | string | URL} input
 * @param {import("./replay-fetch.mjs").ReplayInit} [init]
 * @returns {{ url: URL, options: RequestInit, ordinary: boolean, body?: Request } | undefined} body holds the body of a Request.
 */
export function requestToMark(input, init) {
  // A service worker may keep it for later, and recognizes it by its URL.
  if (globalThis.navigator?.onLine === false && !init?.replayName) return undefined;
  if (!init?.replayTransport && !globalFetchStreams()) return undefined;
  try {
    // Unlike instanceof, the tag also identifies a Request of another frame. React Native's has none.
    const tag = Object.prototype.toString.call(input);
    const isRequest = REACT_NATIVE ? input instanceof Request : tag === "[object Request]";
    const request = isRequest ? /** @type {Request} */ (input) : undefined;
    const url = absoluteUrl(request?.url ?? String(input));
    url.hash = "";
    if (!mayMarkUrl(url, Boolean(init?.replayName))) return undefined;
    const options = mergeOptions(request, init ?? {});
    if (!mayMarkOptions(options)) return undefined;
    const headers = new Headers(options.headers);
    const method = options.method?.toUpperCase() ?? "GET";
    const wantsStream = Boolean(init?.replayName) || STREAM_TYPES.test(headers.get("accept") ?? "");
    if (isSigned(headers) || !(method === "POST" || (method === "GET" && wantsStream))) return undefined;
    const ordinary = !wantsStream && !isListed(url.pathname);
    if (!request || method === "GET" || request.body === null || (options.body ?? null) !== null) return { url, options, ordinary };
    // The body of a Request reaches another URL only as a copy, which an upload may be too large for.
    if (!wantsStream && !TEXT_TYPES.test(headers.get("content-type") ?? "")) return undefined;
    const body = new Request(request, { method, mode: "no-cors" }); // this mode throws for a streamed body
    return { url, options: { ...options, headers }, ordinary, body };
  } catch {
    return undefined; // the native fetch reports invalid arguments
  }
}

/**
 * Reports whether the global fetch is known to stream, and warns once if not. React Native's own returns only whole
 * responses. Expo puts a symbol on its replacement.
 */
function globalFetchStreams() {
  if (!REACT_NATIVE || Symbol.for("expo.builtin") in transport()) return true;
  if (!warnedOfTransport) console.warn("Aquifer: to resume responses, pass the fetch of expo/fetch as replayTransport");
  warnedOfTransport = true;
  return false;
}

/**
 * Stops marking a path for a while if its response, which has no echo, shows that no node serves it.
 *
 * @param {URL} url
 * @param {Response} response
 */
export function noteMissingEcho({ origin, pathname }, { status, redirected }) {
  if (status > 0 && status < 500 && !redirected) exempt(origin + pathname, WITHOUT_NODE_MS);
}

/**
 * Inspects the response to a request without a mark. If the browser may have cached it, its URL is no longer marked, because a POST
 * evicts that copy only if it has the same URL.
 *
 * @param {Response} response
 */
export function noteUnmarked(response) {
  if (!globalThis.location || response.type !== "basic" || !response.ok) return response;
  const { headers, url } = response;
  if (url && STREAM_TYPES.test(headers.get("content-type") ?? "")) reportUnlisted("stream", new URL(url));
  const control = headers.get("cache-control") ?? "";
  const hasLifetime = /max-age/i.test(control) || headers.has("expires") || headers.has("last-modified");
  if (hasLifetime && !/no-cache|no-store|max-age=0/i.test(control)) exempt(url, Number.POSITIVE_INFINITY);
  return response;
}

/**
 * @param {string} url
 * @param {number} duration
 */
function exempt(url, duration) {
  exemptions.set(url, Date.now() + duration);
  const [oldest = ""] = exemptions.keys();
  if (exemptions.size > MAX_EXEMPTIONS) exemptions.delete(oldest);
}

/**
 * @param {Request | undefined} request
 * @param {RequestInit} init Its properties may be inherited.
 * @returns {RequestInit}
 */
function mergeOptions(request, init) {
  const options = Object.fromEntries(request ? REQUEST_OPTIONS.map((name) => [name, request[name]]) : []);
  for (const name of [...REQUEST_OPTIONS, "body", ...Object.keys(init)]) {
    const value = Reflect.get(init, name);
    if (value !== undefined) options[name] = value;
  }
  return options;
}

/** @param {RequestInit} options */
function mayMarkOptions({ body, headers, integrity, keepalive, mode, signal }) {
  if (keepalive || integrity || mode === "no-cors") return false;
  const polyfilled = signal && !signal.throwIfAborted && !(signal instanceof AbortSignal); // fetch may reject it
  if (signal?.aborted || polyfilled) return false;
  const streamed = "getReader" in Object(body) || Symbol.asyncIterator in Object(body);
  const readableOnce = typeof Object(headers).next === "function";
  const tooOld = !REACT_NATIVE && !("throwIfAborted" in AbortSignal.prototype); // Safari has it since 15.4
  return !streamed && !readableOnce && !tooOld;
}

/** @param {Headers} headers */
function isSigned(headers) {
  return SIGNED_AUTHORIZATION.test(headers.get("authorization") ?? "") || [...headers.keys()].some((name) => SIGNATURE_NAME.test(name));
}
