import { setTimeout as sleep } from "node:timers/promises";

let idle = 4;
const waiting: (() => void)[] = [];

/** Holds one of four database connections. Like a real driver, it does not notice that the HTTP client has left. */
export async function query(milliseconds: number): Promise<string> {
  if (idle > 0) {
    idle--;
  } else {
    await new Promise<void>((resolve) => waiting.push(resolve));
  }
  await sleep(milliseconds);
  const next = waiting.shift();
  if (next) {
    next();
  } else {
    idle++;
  }
  return "rows";
}
