import { answer, describe, endWith, expose, options, prompt } from "./harness.ts";

const abort = new AbortController();
let reader: ReadableStreamDefaultReader<Uint8Array> | undefined;

async function read(): Promise<void> {
  const init = { method: "POST", body: "a question", signal: abort.signal };
  const response = await fetch(`/${options.get("path")}?prompt=${prompt}`, init);
  answer.details.push(describe(response), document.cookie);
  const decoder = new TextDecoder();
  reader = response.body?.getReader();
  for (let chunk = await reader?.read(); chunk?.value; chunk = await reader?.read()) {
    answer.text += decoder.decode(chunk.value, { stream: true });
  }
}

expose({ ask: () => endWith(read()), stop: () => abort.abort(), cancel: () => reader?.cancel() });
