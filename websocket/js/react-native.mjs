// Makes up for what the AbortSignal and the Response of React Native lack. Other runtimes keep their own behaviour.

/**
 * @param {AbortSignal | null | undefined} signal It has aborted.
 * @param {unknown} [known] The reason, for a signal that does not store one.
 * @returns {unknown}
 */
export function abortReason(signal, known) {
  if (signal && "reason" in signal) return signal.reason;
  return known ?? Object.assign(new Error("The operation was aborted."), { name: "AbortError" });
}

/**
 * @param {AbortSignal | null | undefined} signal
 * @param {unknown} [known] See abortReason.
 */
export function throwIfAborted(signal, known) {
  if (signal?.aborted) throw abortReason(signal, known);
}

/**
 * Works like the constructor of Response. React Native's has no body, and converts a stream to a string.
 *
 * @param {ReadableStream<Uint8Array> | null} stream
 * @param {ResponseInit} init
 * @returns {Response}
 */
export function streamedResponse(stream, init) {
  if (!stream || "body" in Response.prototype) return new Response(stream, init);
  const bytes = async () => {
    if (response.bodyUsed) throw new TypeError("the body has already been read");
    Object.assign(response, { bodyUsed: true });
    return readAll(response.body);
  };
  const clone = () => {
    const [own, copy] = response.body.tee();
    Object.assign(response, { body: own });
    return streamedResponse(copy, init);
  };
  /** @type {Response & { body: ReadableStream<Uint8Array> }} Its json and formData call text. */
  const response = Object.assign(new Response(null, init), {
    body: stream,
    bytes,
    clone,
    arrayBuffer: async () => (await bytes()).buffer,
    blob: async () => new Blob([await bytes()], { type: response.headers.get("content-type") ?? "" }),
    text: async () => new TextDecoder().decode(await bytes()),
  });
  return response;
}

/** @param {ReadableStream<Uint8Array>} stream */
async function readAll(stream) {
  const reader = stream.getReader();
  const chunks = [];
  for (let next = await reader.read(); !next.done; next = await reader.read()) chunks.push(next.value);
  const all = new Uint8Array(chunks.reduce((length, chunk) => length + chunk.length, 0));
  let offset = 0;
  for (const chunk of chunks) {
    all.set(chunk, offset);
    offset += chunk.length;
  }
  return all;
}
