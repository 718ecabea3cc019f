import type { Outcome } from "./job.ts";

const TOLERANCE_SECONDS = 300;

/** A webhook is unsigned, changed, too old or signed with another secret. */
export class WebhookVerificationError extends Error {
  override name = "WebhookVerificationError";
}

/**
 * Checks the Standard Webhooks signature of a delivery and returns its parsed body.
 *
 * @param secret One secret of the node's AQUIFER_WEBHOOK_SECRET, with its prefix `whsec_`.
 * @param headers The headers of a `Request` or of Node.js's `IncomingMessage`.
 * @param body The body exactly as it arrived.
 * @throws WebhookVerificationError if no signature matches, or the timestamp is more than 5 minutes off.
 */
export async function verifyWebhook(
  secret: string,
  headers: Headers | Record<string, string | string[] | undefined>,
  body: string | Uint8Array | ArrayBuffer,
): Promise<Outcome> {
  const rawKey = secret?.startsWith("whsec_") ? decodeBase64(secret.slice("whsec_".length)) : undefined;
  if (!rawKey?.length) throw new TypeError("secret must be whsec_ followed by base64");
  const id = header(headers, "webhook-id");
  const timestamp = header(headers, "webhook-timestamp");
  const signatures = header(headers, "webhook-signature").split(" ");
  if (!(Math.abs(Date.now() / 1000 - Number(timestamp)) <= TOLERANCE_SECONDS)) {
    throw new WebhookVerificationError(
      `webhook-timestamp must be within ${TOLERANCE_SECONDS} s of now, got ${timestamp}`,
    );
  }

  const content = new Blob([typeof body === "string" ? body : new Uint8Array(body)]);
  const signed = await new Blob([`${id}.${timestamp}.`, content]).arrayBuffer();
  const key = await crypto.subtle.importKey("raw", rawKey, { name: "HMAC", hash: "SHA-256" }, false, ["verify"]);
  for (const signature of signatures) {
    const mac = signature.startsWith("v1,") ? decodeBase64(signature.slice("v1,".length)) : undefined;
    if (mac && (await crypto.subtle.verify("HMAC", key, mac, signed))) return JSON.parse(await content.text());
  }
  throw new WebhookVerificationError("webhook-signature has no signature that matches the secret and the body");
}

function header(headers: Headers | Record<string, string | string[] | undefined>, name: string): string {
  const value =
    typeof headers.get === "function"
      ? headers.get(name)
      : Object.entries(headers).find(([key]) => key.toLowerCase() === name)?.[1];
  if (!value) throw new WebhookVerificationError(`the header ${name} is missing`);
  return [value].flat().join(" ");
}

function decodeBase64(text: string): Uint8Array<ArrayBuffer> | undefined {
  try {
    return Uint8Array.from(atob(text), (char) => char.charCodeAt(0));
  } catch {
    return undefined;
  }
}
