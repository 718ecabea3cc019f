import { abortReason } from "../../../websocket/js/react-native.mjs";
import { onAbort } from "./stream.ts";

/** Runs a limited number of tasks at a time, in the order of their arrival. */
export class Semaphore {
  #free: number;
  readonly #waiting = new Set<() => void>();

  constructor(size: number) {
    this.#free = size;
  }

  async run<T>(task: () => Promise<T>, signal: AbortSignal | undefined): Promise<T> {
    if (this.#free > 0) this.#free--;
    else await this.#turn(signal);
    try {
      return await task();
    } finally {
      const [next] = this.#waiting;
      if (next) next();
      else this.#free++;
    }
  }

  #turn(signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      const start = () => {
        this.#waiting.delete(start);
        unlisten();
        resolve();
      };
      this.#waiting.add(start);
      const unlisten = onAbort(signal, () => {
        this.#waiting.delete(start);
        reject(abortReason(signal));
      });
    });
  }
}
