/** What the harness polls. The details are whatever else the application got, such as headers or raw bytes. */
export const answer = { text: "", details: [] as unknown[], end: "" };

/** The page's name for the model, which records each run under it. */
export const prompt = location.hostname;

export const options = new URLSearchParams(location.search);

/** Gives the harness the user's actions. */
export function expose(actions: { ask(): unknown; stop?(): unknown; cancel?(): unknown }): void {
  Object.assign(globalThis, { chat: { answer, ...actions } });
}

/** Ends the answer when the work settles. */
export async function endWith(work: Promise<unknown>): Promise<void> {
  answer.end = await work.then(() => "done", String);
}

/** Describes a response, without the headers that a proxy adds or that vary. */
export function describe({ status, statusText, url, redirected, type, headers }: Response): unknown[] {
  const stable = [...headers].filter(([name]) => !/^(date|via|x-aquifer-.*|x-aqueduct-.*)$/.test(name));
  return [status, statusText, url, redirected, type, stable];
}

/** Adds the bytes of the next response to the details, without keep-alive comments. The application reads the original. */
export function observeNextResponse(): Promise<void> {
  const original = fetch;
  return new Promise<Response>((resolve) => {
    globalThis.fetch = (url, init) => {
      globalThis.fetch = original;
      const response = original(url, init);
      resolve(response.then((response) => response.clone()));
      return response;
    };
  }).then(async (copy) => void answer.details.push((await copy.text()).replace(/^:.*\n\n/gm, "")));
}
