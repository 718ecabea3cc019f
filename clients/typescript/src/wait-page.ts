import { AquiferError, isTransient } from "./error.js";
import type { Job } from "./job.js";
import { onAbort } from "./stream.js";

export const MAX_IDS = 1000;
export const LONG_WAIT_MS = 20_000;
/** The timeout of a request that other jobs must soon join or follow. */
export const SHORT_WAIT_MS = 100;
// How long a node may need to find that the nodes of some jobs do not respond.
const MAX_SEARCH_MS = 20_000;
// After this much of the results that are read singly, the others wait for the next page.
const LARGE_BYTES = 8 << 20;

/** The requests of a wait. */
export interface WaitApi {
  wait(body: { job_ids: string[]; timeout_ms: number }, signal: AbortSignal): Promise<Response>;
  get(id: string, signal: AbortSignal | undefined): Promise<Job>;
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

/** Waits for some of the jobs. A failure of the request is the error of each. */
export async function readPage(api: WaitApi, ids: string[], ms: number, signal?: AbortSignal): Promise<WaitPage> {
  const page: WaitPage = { jobs: new Map(), errors: new Map(), failed: false, pauseMs: 0 };
  let large = ids;
  const connection = new AbortController();
  const unlisten = onAbort(signal, () => connection.abort(signal?.reason));
  const timer = setTimeout(() => connection.abort(new TypeError("the node has not responded")), ms + MAX_SEARCH_MS);
  try {
    const response = await api.wait({ job_ids: ids, timeout_ms: Math.ceil(ms) }, connection.signal);
    const body: WaitResponse = await response.json();
    for (const job of body.jobs) page.jobs.set(job.job_id, job);
    for (const id of body.not_found) page.errors.set(id, new AquiferError(404, { error: `job not found: ${id}` }));
    for (const [id, error] of Object.entries(body.unavailable)) page.errors.set(id, new AquiferError(503, { error }));
    large = body.too_large;
  } catch (error) {
    if (!(error instanceof AquiferError && error.status === 405)) {
      return { ...page, errors: new Map(ids.map((id) => [id, error])), failed: true };
    }
    page.pauseMs = Math.min(ms, 500); // v0.12.0 is polled
  } finally {
    clearTimeout(timer);
    unlisten();
  }
  let room = LARGE_BYTES;
  for (const id of large) {
    if (room < 0 || page.failed) break;
    try {
      const job = await api.get(id, signal);
      if (job.status !== "queued") page.jobs.set(id, job);
      room -= job.result?.body.length ?? 0;
    } catch (error) {
      page.errors.set(id, error);
      page.failed = isTemporary(error);
    }
  }
  // Each request repeats the unfinished IDs. While few jobs finish, a short pause lets them share a request.
  page.pauseMs += 0.04 * Math.max(ids.length - 10 * page.jobs.size, 0);
  return page;
}
