// A fetch whose responses survive a lost network, for a site whose route has replay.

import { withParameters } from "./aquifer.mjs";
import { noteMissingEcho, noteUnmarked, requestToMark } from "./marking.mjs";
import { pageResponse } from "./page-response.mjs";
import { throwIfAborted } from "./react-native.mjs";
import { ResumingReader } from "./resuming-reader.mjs";
import { loadState, StreamHandle, transport } from "./stream-handle.mjs";

/**
 * The options of fetch. replayName stores the request in the tab for resumeAnswer, and leaving the page then does not cancel it.
 * replayTransport is the fetch to use instead of the global one, such as that of expo/fetch.
 *
 * @typedef {import("./stream-handle.mjs").TransportInit & { replayName?: string }} ReplayInit
 */

/**
 * Works like fetch, but resumes the response of a POST, or of a GET that accepts a stream, after its connection is lost.
 * It never sends a request twice. In a browser, it covers only the page's own origin.
 *
 * @param {[input: Request | string | URL, init?: ReplayInit]} args
 * @returns {Promise<Response>}
 */
export async function replayFetch(...args) {
  const send = transport(args[1]);
  const request = requestToMark(...args);
  if (!request) return noteUnmarked(await send(...args));
  const { url, options, ordinary, body } = request;
  if (body) options.body = (await body.blob()).slice(); // a slice adds no Content-Type
  throwIfAborted(options.signal);

  const handle = StreamHandle.create(url, options, args[1]?.replayName);
  const reader = new ResumingReader(handle, options.signal, ordinary);
  const marked = withParameters(url, [`stream=${handle.state.id}${ordinary ? "&" : ""}`]);
  const opened = await reader.open((signal) => send(marked, { ...options, signal }));
  if (!handle.isEchoedBy(opened.response)) noteMissingEcho(url, opened.response);
  return pageResponse(reader, opened, url.href, options);
}

/**
 * Returns the response to the tab's unfinished request with this replayName from its first byte, or a 204 if there is none.
 *
 * @param {string} name
 * @param {RequestInit} [init] Its signal cancels the answer, and its Authorization header goes to the front proxy.
 * @returns {Promise<Response>}
 */
export async function resumeAnswer(name, init = {}) {
  throwIfAborted(init.signal);
  const state = loadState(name);
  if (state) {
    const reader = new ResumingReader(new StreamHandle(state, init, name), init.signal);
    const opened = await reader.open().catch(() => throwIfAborted(init.signal));
    if (opened) return pageResponse(reader, opened, state.url, init);
  }
  return new Response(null, { status: 204 });
}
