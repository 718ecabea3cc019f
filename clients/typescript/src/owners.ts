import type { Receipt, Submission } from "./job.ts";

const HINT_HEADERS = ["X-Aquifer-Prefer-Node", "Fly-Prefer-Instance-Id"];
const NODE_ID = /^[!-~]{1,128}$/;
// How long a hint can keep a user in a distant region.
const TTL_MS = 60_000;
// The number of users at which the cache is emptied.
const MAX_USERS = 10_000;

export type HeaderMap = Record<string, string>;
type Send<T> = (headers: HeaderMap) => Promise<T>;

/** Returns the user whose owner gets the job: "" if the token supplies it, and undefined for a shared idempotency key. */
export function userOf(job: Submission): string | undefined {
  return job.idempotency_scope === "shared" ? undefined : String(job.user_id ?? "");
}

/** Remembers the node that owns each user, so that a load balancer can send the user's jobs straight there. */
export class OwnerCache {
  readonly #byUser = new Map<string, { id: string; since: number }>();

  /** Calls `send` with the caller's headers and a hint, and returns the receipt. `send` must throw on failure. */
  async submit(user: string | undefined, own: HeaderMap, send: Send<Response>): Promise<Receipt> {
    if (user === undefined || !mayHint(own)) return (await send(own)).json();
    const hint = this.#lookup(user);
    let owner = "";
    try {
      const response = await send(withHint(own, hint));
      const receipt: Receipt = await response.json();
      owner = response.headers.get("X-Aquifer-Cluster-Owner") ?? "";
      return receipt;
    } finally {
      this.#update(user, hint, owner);
    }
  }

  /** Is `submit` for a batch of one user's jobs, whose response names no owner. */
  async batch<T>(user: string | undefined, own: HeaderMap, send: Send<T>): Promise<T> {
    if (user === undefined || !mayHint(own)) return send(own);
    return send(withHint(own, this.#lookup(user))).catch((error) => {
      this.#byUser.delete(user);
      throw error;
    });
  }

  #lookup(user: string): string {
    const owner = this.#byUser.get(user);
    return owner && Math.abs(Date.now() - owner.since) < TTL_MS ? owner.id : ""; // the clock may be set back
  }

  // A hinted submission adds no entry. It may end after its entry has expired, and would renew it.
  #update(user: string, hint: string, owner: string): void {
    if (!NODE_ID.test(owner) || (hint && hint !== owner)) {
      this.#byUser.delete(user);
    } else if (!hint && !this.#lookup(user)) {
      if (this.#byUser.size >= MAX_USERS) this.#byUser.clear();
      this.#byUser.set(user, { id: owner, since: Date.now() });
    }
  }
}

function withHint(own: HeaderMap, hint: string): HeaderMap {
  return hint ? { ...own, ...Object.fromEntries(HINT_HEADERS.map((name) => [name, hint])) } : own;
}

function mayHint(own: HeaderMap): boolean {
  // In a page or a web worker, a further header could fail the CORS preflight.
  if ("document" in globalThis || "WorkerGlobalScope" in globalThis) return false;
  return !Object.keys(own).some((name) => HINT_HEADERS.some((hint) => hint.toLowerCase() === name.toLowerCase()));
}
