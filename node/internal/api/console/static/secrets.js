// Masks credentials, so that a shared screen or a screenshot does not reveal them.

const mask = "••••••";
const secretName = /auth|cookie|credential|hmac|jwt|key|pass|pwd|secret|session|sig|token|^(code|appid)$/i;

/** Masks the user information and the secret query parameters of every URL in text. */
export function maskURLs(text) {
  return text
    .replace(/(:\/\/)[^/?#\s]*@/g, `$1${mask}@`)
    .replace(/([?&;#][^?&;#=\s]+=)([^&#\s]*)/g, (parameter, start) => (hasSecret(parameter) ? start + mask : parameter));
}

/** Reports whether "?name=value" has a secret name, or a value that is itself a URL with a secret. */
function hasSecret(parameter) {
  const decoded = parameter.replace(/%([0-7][0-9a-f])/gi, (_, hex) => String.fromCharCode(parseInt(hex, 16)));
  return [...decoded.matchAll(/[?&;#]([^?&;#=]+)=/g)].some(([, name]) => secretName.test(name)) || /:\/\/[^/]*@/.test(decoded);
}

/** Returns a header's value as the console shows it. Headers such as X-RateLimit-Remaining-Tokens hold no secret. */
export function maskHeader(name, value) {
  return secretName.test(name) && !/ratelimit/i.test(name) ? mask : maskURLs(value);
}
