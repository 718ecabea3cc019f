// Parses one response of type text/event-stream, as the HTML standard specifies.

export class EventParser {
  #source;
  #decoder = new TextDecoder(); // it removes one byte order mark
  #line = "";
  #endedInCR = false;
  #type = "";
  #data = "";
  #id;

  /** @param {{ lastEventId: string, retryMs: number }} source The state that outlasts a response. The parser updates it. */
  constructor(source) {
    this.#source = source;
    this.#id = source.lastEventId;
  }

  /**
   * Yields the events that a chunk completes.
   *
   * @param {Uint8Array} chunk
   */
  *parse(chunk) {
    const text = this.#decoder.decode(chunk, { stream: true });
    const lines = text.slice(this.#endedInCR && text.startsWith("\n") ? 1 : 0).split(/\r\n?|\n/);
    if (text) this.#endedInCR = text.endsWith("\r");
    lines[0] = this.#line + lines[0];
    this.#line = lines.pop() ?? "";
    for (const line of lines) {
      if (line) {
        this.#parseField(line);
        continue;
      }
      this.#source.lastEventId = this.#id;
      if (this.#data) yield { type: this.#type || "message", data: this.#data.slice(0, -1), lastEventId: this.#id };
      this.#type = "";
      this.#data = "";
    }
  }

  /** @param {string} line */
  #parseField(line) {
    const [prefix = "", name] = /^([^:]*):? ?/.exec(line) ?? [];
    const value = line.slice(prefix.length);
    if (name === "data") this.#data += `${value}\n`;
    else if (name === "event") this.#type = value;
    else if (name === "id" && !value.includes("\0")) this.#id = value;
    else if (name === "retry" && /^\d+$/.test(value)) this.#source.retryMs = Number(value);
  }
}
