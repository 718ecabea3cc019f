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

/** Calls `listener` when `signal` aborts, or now if it has. The result removes the listener. */
export function onAbort(signal: AbortSignal | null | undefined, listener: () => void): () => void {
  if (signal?.aborted) listener();
  else signal?.addEventListener("abort", listener, { once: true });
  return () => signal?.removeEventListener("abort", listener);
}
