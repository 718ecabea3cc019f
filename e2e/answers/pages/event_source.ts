import { answer, expose, prompt } from "./harness.ts";

let source: EventSource;

function ask(): void {
  source = new EventSource(`/events?prompt=${prompt}`);
  source.onopen = source.onerror = ({ type }) => answer.details.push([type, source.readyState, source.url]);
  source.addEventListener("word", ({ data, lastEventId, origin }) => {
    answer.text += data;
    answer.details.push([lastEventId, origin]);
    if (data !== "END") return;
    source.close();
    answer.end = "done";
  });
}

expose({ ask, stop: () => source.close() });
