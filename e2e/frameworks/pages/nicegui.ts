import { received, sendWith } from "./harness.ts";

declare function emitEvent(name: string, text: string): void;

Object.assign(globalThis, { received });
sendWith((text) => emitEvent("record", text));
