// Builds the Response that the page would have got directly.

import { REACT_NATIVE } from "./aquifer.mjs";
import { streamedResponse, throwIfAborted } from "./react-native.mjs";
import { connectionLost } from "./resuming-reader.mjs";
import { STREAM_HEADER, transport } from "./stream-handle.mjs";

// A small body finishes, and frees the node's copy, even if the page never reads it.
const READ_AHEAD_BYTES = 64 << 10;
const BODY_METHODS = ["arrayBuffer", "blob", "bytes", "formData", "json", "text"];

/** @typedef {import("./resuming-reader.mjs").ResumingReader} Reader */

/**
 * @param {Reader} reader
 * @param {{ response: Response, kept: boolean }} opened
 * @param {string} url
 * @param {RequestInit} init
 * @returns {Response | Promise<Response>}
 */
export function pageResponse(reader, { response, kept }, url, init) {
  const headers = new Headers([...response.headers].filter(([name]) => !name.startsWith(STREAM_HEADER)));
  const fields = { headers, url: response.url.replace(/[?&]aqueduct_stream=[0-9a-f]{32}&?$/, "") };
  if (!kept) return withFields(response, fields);

  let { status, statusText, redirected, type } = response;
  const original = response.headers.get(`${STREAM_HEADER}-original`);
  if (original) {
    for (const [name, value] of new URLSearchParams(original)) {
      if (name === "status") status = Number(value);
      else if (value) headers.set(name, value);
      else headers.delete(name);
    }
    if (status !== response.status) statusText = ""; // as over HTTP/2
    fields.url = url;
  }
  const chunks = readAhead(reader);
  const location = original && status >= 301 && status <= 303 && headers.get("location");
  // Node.js gives the caller a manual redirect as it is.
  if (location && (init.redirect !== "manual" || globalThis.location)) return followRedirect(new URL(location, url), url, init);
  const body = response.body && bodyStream(chunks, reader, init.signal);
  // The constructor rejects some statuses that fetch returns with a body.
  const acceptedStatus = status > 599 || [204, 205, 304].includes(status) ? 200 : status;
  const built = streamedResponse(body, { headers, status: acceptedStatus });
  return withFields(built, { ...fields, status, ok: status < 300, statusText, redirected, type }, (error) => {
    // Chromium reports each failure of a built body as a TypeError, and Firefox as an AbortError.
    throwIfAborted(init.signal);
    throw error.name === "AbortError" ? (reader.error ?? error) : error;
  });
}

/**
 * Overrides properties of a response and of its clones.
 *
 * @param {Response} response
 * @param {Partial<Response>} fields
 * @param {(error: Error) => never} [rethrow] Corrects the errors of text() and the like.
 * @returns {Response}
 */
function withFields(response, fields, rethrow) {
  const clone = response.clone.bind(response);
  /** @type {Record<string, unknown>} */
  const members = { ...fields, clone: () => withFields(clone(), fields, rethrow) };
  for (const name of BODY_METHODS) {
    const consume = rethrow && Reflect.get(response, name);
    if (consume) members[name] = () => consume.call(response).catch(rethrow);
  }
  for (const [name, value] of Object.entries(members)) Object.defineProperty(response, name, { value, configurable: true, writable: true });
  return response;
}

/**
 * Buffers the next chunks. A failure only closes the stream, because an error would discard them.
 *
 * @param {Reader} reader
 */
function readAhead(reader) {
  /** @type {UnderlyingDefaultSource<Uint8Array>} */
  const source = {
    async pull(controller) {
      const chunk = await reader.read().catch(() => undefined);
      if (chunk) controller.enqueue(chunk);
      else controller.close();
    },
  };
  return new ReadableStream(source, { highWaterMark: READ_AHEAD_BYTES, size: (chunk) => chunk.length }).getReader();
}

/**
 * @param {ReadableStreamDefaultReader<Uint8Array>} chunks
 * @param {Reader} reader
 * @param {AbortSignal | null} [signal]
 */
function bodyStream(chunks, reader, signal) {
  /** @type {UnderlyingByteSource} */
  const source = {
    type: "bytes",
    cancel: () => reader.cancel(),
    async pull(controller) {
      const { value } = await chunks.read();
      throwIfAborted(signal);
      if (value) return controller.enqueue(new Uint8Array(value)); // it detaches the buffer, which may be shared
      if (reader.error) throw reader.error;
      controller.close();
      controller.byobRequest?.respond(0);
    },
  };
  // Safari has no byte streams, and Expo's pass each chunk through a slow polyfill of structuredClone.
  if (!globalThis.ReadableByteStreamController || REACT_NATIVE) Reflect.deleteProperty(source, "type");
  return new ReadableStream(source, { highWaterMark: 0 });
}

/**
 * Handles a 301, 302 or 303 that arrived in a resume as fetch would have.
 *
 * @param {URL} target
 * @param {string} url
 * @param {RequestInit} init
 */
async function followRedirect(target, url, init) {
  if (init.redirect === "manual") return withFields(Response.error(), { type: "opaqueredirect", url });
  if (init.redirect === "error" || !/^https?:$/.test(target.protocol)) throw connectionLost();
  const headers = new Headers(init.headers);
  for (const name of ["encoding", "language", "length", "location", "type"]) headers.delete(`content-${name}`);
  if (target.origin !== new URL(url).origin) {
    for (const name of ["authorization", "cookie", "proxy-authorization"]) headers.delete(name);
  }
  const response = await transport(init)(target.href, { ...init, method: "GET", body: null, headers });
  return withFields(response, { redirected: true });
}
