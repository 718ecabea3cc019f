// Decides when the client tries to resume a response, and when it gives up.

import { MIN_ATTEMPTS, SLEEP_MS } from "./aquifer.mjs";
import { GATEWAY_ERROR, HOLD_MS } from "./stream-handle.mjs";

const CHECK_MS = { first: 10_000, max: 40_000 };
// For an ordinary request that no node has confirmed: when to ask first, and how long to try after its connection has failed.
const UNCONFIRMED_MS = { firstCheck: 1000, patience: 14_000 };
const RETRY_MS = 1000;
const RESUME_TIMEOUT_MS = { first: 5000, step: 250, max: 10_000 };
const MAX_MISSES = 5;
const MAX_GATEWAY_ERRORS = 30;

/** Covers one wait for the headers or for a chunk. Its methods return the delay before the next attempt, or undefined to give up. */
export class ResumePolicy {
  #silences = 0;
  #misses = 0;
  #unconfirmed;
  #deadline = Number.POSITIVE_INFINITY;
  #secretWasSpent = false;
  /** @type {number | undefined} */
  #resumedAt;
  /** @type {{ since: number, last: number, attempts: number } | undefined} */
  #outage;

  /** @param {boolean} needsConfirmation The long wait applies only once a node has confirmed that it has the request. */
  constructor(needsConfirmation) {
    this.#unconfirmed = needsConfirmation;
  }

  get timeout() {
    const { first, step, max } = RESUME_TIMEOUT_MS;
    return Math.min(first + step * (this.#outage?.attempts ?? 0), max, Math.max(this.#deadline - Date.now(), RETRY_MS));
  }

  /** Returns how long an open connection may be silent. */
  nextSilence() {
    const first = this.#unconfirmed ? UNCONFIRMED_MS.firstCheck : CHECK_MS.first;
    return Math.min(first * 2 ** this.#silences++, CHECK_MS.max);
  }

  connectionFailed() {
    this.#silences = 0;
    if (this.#unconfirmed) this.#deadline = Date.now() + UNCONFIRMED_MS.patience;
    this.#secretWasSpent = false; // an interrupted attempt may have spent another
    // A proxy may break each resumed connection at once.
    if (this.#resumedAt !== undefined && Date.now() - this.#resumedAt < RETRY_MS) return this.#missed();
    this.#misses = 0;
    return 0;
  }

  unreachable() {
    const now = Date.now();
    const { since = now, last = now, attempts = 0 } = this.#outage ?? {};
    this.#outage = { since, last: now, attempts: now - last > SLEEP_MS ? 1 : attempts + 1 };
    this.#secretWasSpent = false; // this attempt may have spent another
    this.#misses = 0;
    if (now >= this.#deadline) return undefined;
    return now - since >= HOLD_MS && this.#outage.attempts >= MIN_ATTEMPTS ? undefined : RETRY_MS;
  }

  /**
   * @param {number} status The result of StreamHandle.statusOf.
   * @param {{ failed: boolean, confirmed: boolean, nodeKnown: boolean, nodeLikelyAlive: boolean }} connection
   */
  responded(status, { failed, confirmed, nodeKnown, nodeLikelyAlive }) {
    const spentTwice = this.#secretWasSpent;
    this.#secretWasSpent = status === 403;
    this.#outage = undefined;
    if (this.#unconfirmed && confirmed) {
      this.#unconfirmed = false;
      this.#deadline = Number.POSITIVE_INFINITY;
      this.#silences = 0;
    }
    if (status === 403) return spentTwice ? undefined : 0;
    if (status === 200) this.#resumedAt = Date.now();
    if (status === 200 || !failed) return this.nextSilence();
    if (status === 409 || status === 410 || (status === 404 && !nodeKnown)) return undefined;
    if (status !== 202) return this.#missed(status === GATEWAY_ERROR && (nodeKnown || nodeLikelyAlive) ? MAX_GATEWAY_ERRORS : MAX_MISSES);
    this.#misses = 0;
    return RETRY_MS;
  }

  #missed(limit = MAX_MISSES) {
    return ++this.#misses < limit ? RETRY_MS : undefined;
  }
}
