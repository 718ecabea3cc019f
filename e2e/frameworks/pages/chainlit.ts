import { received, sendWith } from "./harness.ts";

// Chainlit relays window messages over the chat's socket. They take far less CPU time than rendered ones.
addEventListener("message", ({ data }) => typeof data === "number" && received(data));
sendWith((text) => postMessage(text));
