import { AquiferError, isTransient } from "./error.ts";
import type { Job } from "./job.ts";

export const MAX_IDS = 1000;
export const LONG_WAIT_MS = 20_000;
/** The timeout of a request that other jobs must soon join or follow. */
export const SHORT_WAIT_MS = 100;
// After this much of the results that are read singly, the others wait for the next page.
const LARGE_BYTES = 8 << 20;

/** What a wait needs of its client. */
export interface WaitApi {
  /** Sends a request that needs no slot, and returns its response's body. */
  json<T>(method: string, path: string, signal: AbortSignal | undefined, body?: object | string): Promise<T>;
  /** How long a gateway in front of the node lets a wait last. */
  gateway: { longestMs: number };
}

interface WaitResponse {
  jobs: Job[];
  too_large: string[];
  not_found: string[];
  unavailable: Record<string, string>;
}

/** What one request to POST /jobs/wait has found, with the reads that complete it. */
export interface WaitPage {
  jobs: Map<string, Job>;
  /** Those that are temporary do not end a wait. */
  errors: Map<string, unknown>;
  /** A request has failed. */
  failed: boolean;
  /** The time until the next request. */
  pauseMs: number;
}

/** Reports whether a request may succeed if it is sent again. Only a body that is not JSON causes a SyntaxError. */
export function isTemporary(error: unknown): boolean {
  return error instanceof AquiferError ? isTransient(error) : !(error instanceof SyntaxError);
}

export function notFound(id: unknown): AquiferError {
  return new AquiferError(404, { error: `job not found: ${String(id).slice(0, 64)}` });
}

/** Waits for some of the jobs. A failure of the request is the error of each. */
export async function readPage(api: WaitApi, ids: string[], ms: number, signal?: AbortSignal): Promise<WaitPage> {
  const page: WaitPage = { jobs: new Map(), errors: new Map(), failed: false, pauseMs: 0 };
  let large: string[];
  const timeout_ms = Math.ceil(Math.min(ms, api.gateway.longestMs));
  const began = performance.now();
  try {
    const body = await api.json<WaitResponse>("POST", "/jobs/wait", signal, { job_ids: ids, timeout_ms });
    for (const job of body.jobs) page.jobs.set(job.job_id, job);
    for (const id of body.not_found) page.errors.set(id, notFound(id));
    for (const [id, error] of Object.entries(body.unavailable)) page.errors.set(id, new AquiferError(503, { error }));
    large = body.too_large;
  } catch (error) {
    const lasted = performance.now() - began;
    if (lasted > 1000 && lasted <= timeout_ms && !signal?.aborted) api.gateway.longestMs = lasted / 2;
    return { ...page, errors: new Map(ids.map((id) => [id, error])), failed: true };
  }
  let room = LARGE_BYTES;
  for (const id of large) {
    if (room < 0 || page.failed) break;
    try {
      const job = await api.json<Job>("GET", `/jobs/${id}`, signal);
      if (job.status !== "queued") page.jobs.set(id, job);
      room -= job.result?.body.length ?? 0;
    } catch (error) {
      page.errors.set(id, error);
      page.failed = isTemporary(error);
    }
  }
  // Each request repeats the unfinished IDs. While few jobs finish, a short pause lets them share a request.
  page.pauseMs = 0.04 * Math.max(ids.length - 10 * page.jobs.size, 0);
  return page;
}
