export interface ServerSentEvent {
  id: string;
  event: string;
  data: string;
}

/** Parses server-sent events. An event without an ID has the previous one, starting with `id`. An incomplete event is dropped. */
export async function* parseEvents(
  source: AsyncIterable<Uint8Array>,
  id: string,
): AsyncGenerator<ServerSentEvent, void> {
  const decoder = new TextDecoder();
  let partial = "";
  let event = "";
  let data: string[] = [];
  for await (const chunk of source) {
    const lines = decoder.decode(chunk, { stream: true }).split("\n");
    lines[0] = partial + lines[0];
    partial = lines.pop() ?? "";
    for (const line of lines) {
      const [, field, value = ""] = /^([^:\r]*):? ?([^\r]*)/.exec(line) ?? [];
      if (field === "id") id = value;
      else if (field === "event") event = value;
      else if (field === "data") data.push(value);
      else if (line === "" || line === "\r") {
        if (data.length > 0) yield { id, event, data: data.join("\n") };
        event = "";
        data = [];
      }
    }
  }
}
