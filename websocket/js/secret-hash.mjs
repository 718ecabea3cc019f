// SHA-256 of one block. crypto.subtle is asynchronous, and missing from pages without TLS.

const PRIMES = firstPrimes(64);
const INITIAL_HASH = PRIMES.slice(0, 8).map((prime) => (Math.sqrt(prime) * 2 ** 32) | 0);
const ROUND_CONSTANTS = PRIMES.map((prime) => (Math.cbrt(prime) * 2 ** 32) | 0);

/**
 * Returns the first 32 hex digits of a secret's SHA-256.
 *
 * @param {string} secret At most 55 ASCII characters.
 */
export function hashSecret(secret) {
  const schedule = new DataView(new ArrayBuffer(256));
  const word = (/** @type {number} */ i) => schedule.getInt32(4 * i);
  const rotate = (/** @type {number} */ x, /** @type {number} */ bits) => (x >>> bits) | (x << (32 - bits));
  for (let i = 0; i < secret.length; i++) schedule.setUint8(i, secret.charCodeAt(i));
  schedule.setUint8(secret.length, 0x80);
  schedule.setInt32(60, 8 * secret.length);
  for (let i = 16; i < 64; i++) {
    const s0 = rotate(word(i - 15), 7) ^ rotate(word(i - 15), 18) ^ (word(i - 15) >>> 3);
    const s1 = rotate(word(i - 2), 17) ^ rotate(word(i - 2), 19) ^ (word(i - 2) >>> 10);
    schedule.setInt32(4 * i, word(i - 16) + s0 + word(i - 7) + s1);
  }
  let state = INITIAL_HASH;
  for (const [i, constant] of ROUND_CONSTANTS.entries()) {
    const [a = 0, b = 0, c = 0, d = 0, e = 0, f = 0, g = 0, h = 0] = state;
    const t1 = h + (rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25)) + ((e & f) ^ (~e & g)) + constant + word(i);
    const t2 = (rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22)) + ((a & b) ^ (a & c) ^ (b & c));
    state = [(t1 + t2) | 0, a, b, c, (d + t1) | 0, e, f, g];
  }
  const digest = state.slice(0, 4).map((value, i) => (value + (INITIAL_HASH[i] ?? 0)) >>> 0);
  return digest.map((value) => value.toString(16).padStart(8, "0")).join("");
}

/** @param {number} count */
function firstPrimes(count) {
  const primes = [2];
  for (let n = 3; primes.length < count; n++) {
    if (primes.every((prime) => n % prime !== 0)) primes.push(n);
  }
  return primes;
}
