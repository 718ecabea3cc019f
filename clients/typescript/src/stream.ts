import { abortReason } from "../../../websocket/js/react-native.mjs";

/** Yields the chunks of a response's body. Not every browser can iterate over a ReadableStream. */
export async function* chunks(
  response: Response,
  watch = <T>(read: Promise<T>) => read,
): AsyncGenerator<Uint8Array, void> {
  const reader = response.body?.getReader();
  if (!reader) return;
  try {
    for (let next = await watch(reader.read()); !next.done; next = await watch(reader.read())) yield next.value;
  } finally {
    reader.cancel().catch(() => {}); // rejects if the body has failed
  }
}

/** Discards the rest of `source`, and reports whether it ended without an error within `ms`. */
export function endsWithin(source: AsyncIterator<unknown>, ms: number): Promise<boolean> {
  const drain = async () => {
    while (!(await source.next()).done);
    return true;
  };
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, ms, false);
    drain()
      .then(resolve, () => resolve(false))
      .finally(() => clearTimeout(timer));
  });
}

// The calls with one signal share its event listener, because the cost of adding one grows with their number.
const abortListeners = new WeakMap<AbortSignal, Set<() => void>>();

function notifyAborted(this: AbortSignal): void {
  for (const listener of abortListeners.get(this) ?? []) listener();
  abortListeners.delete(this);
}

/** Calls `listener` when `signal` aborts, or now if it has. The result removes the listener. */
export function onAbort(signal: AbortSignal | null | undefined, listener: () => void): () => void {
  if (signal?.aborted) listener();
  if (!signal || signal.aborted) return () => {};
  const listeners = abortListeners.get(signal) ?? new Set();
  abortListeners.set(signal, listeners.add(listener));
  signal.addEventListener("abort", notifyAborted, { once: true });
  return () => {
    if (listeners.delete(listener) && listeners.size === 0) signal.removeEventListener("abort", notifyAborted);
  };
}

/** Returns what `pending` gives, or rejects as soon as `signal` aborts. */
export function abortable<T>(pending: T | Promise<T>, signal: AbortSignal | undefined): T | Promise<T> {
  if (!signal) return pending;
  return new Promise((resolve, reject) => {
    const unlisten = onAbort(signal, () => reject(abortReason(signal)));
    Promise.resolve(pending).then(resolve, reject).finally(unlisten);
  });
}

// How long a request may go without a byte of its response. A wait is silent for at most 20 s.
const MAX_SILENCE_MS = 45_000;

/** Returns the JSON body of a response. It rejects if the connection hangs, but not if that is only slow. */
export async function watchedJSON<T>(
  send: (signal: AbortSignal) => Promise<Response>,
  signal: AbortSignal | undefined,
): Promise<T> {
  const connection = new AbortController();
  const unlisten = onAbort(signal, () => connection.abort(signal?.reason));
  let timer: ReturnType<typeof setTimeout> | undefined;
  const restart = () => {
    clearTimeout(timer);
    timer = setTimeout(() => connection.abort(new TypeError("the connection to the node hangs")), MAX_SILENCE_MS);
  };
  try {
    restart();
    const response = await send(connection.signal);
    clearTimeout(timer);
    if (!response.body) return await response.json(); // React Native has no streams
    const decoder = new TextDecoder();
    let text = "";
    restart();
    for await (const chunk of chunks(response)) {
      restart();
      text += decoder.decode(chunk, { stream: true });
    }
    return JSON.parse(text);
  } finally {
    clearTimeout(timer);
    unlisten();
  }
}
