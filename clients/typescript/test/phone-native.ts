// Stand-ins for the native modules of React Native and Expo, which are written in Kotlin and Swift.

import { EventEmitter } from "node:events";
import http from "node:http";
import { buffer } from "node:stream/consumers";
import NodeSocket from "ws";

/** Copies bytes into the phone's own Uint8Array. */
export type Copy = (bytes: Uint8Array) => Uint8Array;

class NativeResponse extends EventEmitter {
  #message: http.IncomingMessage | undefined;
  #url = "";
  #copy: Copy = (bytes) => bytes;

  begin(message: http.IncomingMessage, url: string, copy: Copy): void {
    this.#message = message.on("error", (error) => this.emit("didFailWithError", error.message));
    this.#url = url;
    this.#copy = copy;
  }

  get _rawHeaders(): [string, string][] {
    return Object.entries(this.#message?.headers ?? {}).map(([name, value]) => [name, String(value)]);
  }
  get status(): number {
    return this.#message?.statusCode ?? 0;
  }
  get statusText(): string {
    return this.#message?.statusMessage ?? "";
  }
  get url(): string {
    return this.#url;
  }
  get redirected(): boolean {
    return false;
  }

  async startStreaming(): Promise<null> {
    this.#message?.on("data", (chunk) => this.emit("didReceiveResponseData", this.#copy(chunk)));
    this.#message?.on("end", () => this.emit("didComplete"));
    return null;
  }

  cancelStreaming(): void {
    this.#message?.destroy();
  }

  async arrayBuffer(): Promise<ArrayBufferLike> {
    return this.#copy(await buffer(this.#message ?? (new EventEmitter() as never))).buffer;
  }

  async text(): Promise<string> {
    return new TextDecoder().decode(new Uint8Array(await NativeResponse.prototype.arrayBuffer.call(this)));
  }
}

/** Returns ExpoFetchModule. */
export function fetchModule(copy: Copy): object {
  class NativeRequest {
    readonly #response: NativeResponse;
    #request: http.ClientRequest | undefined;

    constructor(response: NativeResponse) {
      this.#response = response;
    }

    start(url: string, init: { method: string; headers: [string, string][] }, body: Uint8Array | null): Promise<void> {
      const options = { method: init.method, headers: Object.fromEntries(init.headers) };
      return new Promise((resolve, reject) => {
        this.#request = http.request(url, options, (message) => resolve(this.#response.begin(message, url, copy)));
        this.#request.on("error", reject).end(body);
      });
    }

    cancel(): void {
      this.#request?.destroy();
    }
  }
  return { NativeRequest, NativeResponse };
}

/** Returns NativeWebSocketModule, which reports to `events`. */
export function socketModule(events: EventEmitter): object {
  const sockets = new Map<number, NodeSocket>();
  return {
    connect(url: string, protocols: string[], _: unknown, id: number): void {
      const socket = new NodeSocket(url, [...protocols], { origin: new URL(url).origin.replace("ws", "http") });
      sockets.set(id, socket);
      socket.on("open", () => events.emit("websocketOpen", { id, protocol: socket.protocol }));
      socket.on("message", (data) => events.emit("websocketMessage", { id, type: "text", data: String(data) }));
      socket.on("error", () => {});
      socket.on("close", (code, reason) => {
        events.emit(code === 1006 ? "websocketFailed" : "websocketClosed", { id, code, reason: String(reason) });
      });
    },
    send: (text: string, id: number) => sockets.get(id)?.send(text),
    close: (code: number, reason: string, id: number) => sockets.get(id)?.close(code, reason),
  };
}

/** Returns one object for NativeBlobModule and NativeFileReaderModule. Its blobs consist of strings. */
export function blobModule(): object {
  const blobs = new Map<string, string>();
  return {
    getConstants: () => ({}),
    addNetworkingHandler: () => {},
    createFromParts: (parts: { data: string }[], id: string) => blobs.set(id, parts.map(({ data }) => data).join("")),
    readAsDataURL: async ({ blobId }: { blobId: string }) =>
      `data:,${Buffer.from(blobs.get(blobId) ?? "").toString("base64")}`,
  };
}
