import type { Receipt, Submission } from "./job.ts";

const HINT_HEADERS = ["X-Aquifer-Prefer-Node", "Fly-Prefer-Instance-Id"];
const NODE_ID = /^[!-~]{1,128}$/;
// How long a hint can keep a user in a distant region.
const TTL_MS = 60_000;
// The number of users at which the cache is emptied.
const MAX_USERS = 10_000;

type HeaderMap = Record<string, string>;

/** Remembers the node that owns each user, so that a load balancer can send the user's jobs straight there. */
export class OwnerCache {
  // The user is empty if the token supplies it.
  readonly #byUser = new Map<string, { id: string; since: number }>();

  /** Calls `send` with the caller's headers and a hint, and returns the receipt. `send` must throw on failure. */
  async submit(job: Submission, own: HeaderMap, send: (headers: HeaderMap) => Promise<Response>): Promise<Receipt> {
    if (!mayHint(job, own)) return (await send(own)).json();
    const user = String(job.user_id ?? "");
    const hint = this.#lookup(user);
    let owner = "";
    try {
      const response = await send(hint ? { ...own, ...Object.fromEntries(HINT_HEADERS.map((n) => [n, hint])) } : own);
      const receipt: Receipt = await response.json();
      owner = response.headers.get("X-Aquifer-Cluster-Owner") ?? "";
      return receipt;
    } finally {
      this.#update(user, hint, owner);
    }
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

function mayHint(job: Submission, own: HeaderMap): boolean {
  // In a page or a web worker, a further header could fail the CORS preflight.
  if ("document" in globalThis || "WorkerGlobalScope" in globalThis) return false;
  if (job.idempotency_scope === "shared") return false; // the owner of a shared key is not the user's
  return !Object.keys(own).some((name) => HINT_HEADERS.some((hint) => hint.toLowerCase() === name.toLowerCase()));
}
