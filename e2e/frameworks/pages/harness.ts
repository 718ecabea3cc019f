/** Reports a message of the backend. The harness reads the console, which outlasts a reload. */
export function received(second: unknown): void {
  console.log(`received ${second}`);
}

/** Sets the function with which the harness sends a message. */
export function sendWith(send: (text: string) => void): void {
  Object.assign(globalThis, { send });
}
