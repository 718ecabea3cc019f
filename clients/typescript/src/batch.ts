import { AquiferError } from "./error.ts";
import type { Receipt } from "./job.ts";

/** The response to POST /jobs/batch, and to a list of messages. */
export interface BatchResponse {
  results: { http_status: number; response: unknown; retry_after_seconds?: number }[];
}

/** Returns the body of POST /jobs/batch for jobs that are JSON already. */
export function batchBody(jobs: readonly { text: string }[]): string {
  return `{"jobs":[${jobs.map((job) => job.text).join(",")}]}`;
}

export function receiptsOf<T = Receipt>({ results }: BatchResponse): (T | AquiferError)[] {
  return results.map((r) =>
    r.http_status < 300 ? (r.response as T) : new AquiferError(r.http_status, r.response, r.retry_after_seconds),
  );
}
