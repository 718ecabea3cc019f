/** An error response of the node, or of a gateway in front of it. */
export class AquiferError extends Error {
  override name = "AquiferError";
  /** The HTTP status. */
  readonly status: number;
  /** The node's JSON body, with fields such as `limit_reason`. It is undefined if the response is not a node's. */
  readonly body: { error: string; [field: string]: unknown } | undefined;
  /** How long the node asks the client to wait before it sends the request again. */
  readonly retryAfterSeconds: number | undefined;

  constructor(status: number, body: unknown, retryAfterSeconds?: number) {
    const known = isErrorBody(body) ? body : undefined;
    super(known?.error ?? `unexpected status ${status}`);
    this.status = status;
    this.body = known;
    this.retryAfterSeconds = retryAfterSeconds;
  }
}

/** A job of a map is invalid, has the idempotency key of another request, or is unknown to the node. */
export class MapError extends Error {
  override name = "MapError";
  /** The job's position in the input, from 0. */
  readonly position: number;

  constructor(position: number, cause: unknown) {
    super(`the job at position ${position}: ${cause instanceof Error ? cause.message : cause}`, { cause });
    this.position = position;
  }
}

/** A filter was applied to the jobs of only some nodes of its scope. */
export class SkippedNodesError extends Error {
  override name = "SkippedNodesError";
  /** The reason for each other node, by its ID, and for each other region, by "region NAME". */
  readonly nodes: ReadonlyMap<string, string>;
  /** Set if a cancellation or a deletion is stored for them. Their jobs may still run until they get it. */
  readonly operationId: string | undefined;

  constructor(nodes: ReadonlyMap<string, string>, operationId?: string) {
    const name = (id: string) => (id.includes(" ") ? id : `node ${id}`);
    const parts = [...nodes].map(([id, why]) => `the jobs of ${name(id)} were skipped: ${why}`);
    if (operationId) parts.push(`the change is stored as operation ${operationId}, but those jobs may still run`);
    super(parts.join("; "));
    this.nodes = nodes;
    this.operationId = operationId;
  }
}

// A gateway that cannot reach the node sends no body of the node's. A node that cannot reach its peer sends Retry-After.
export function isTransient({ status, body, retryAfterSeconds }: AquiferError): boolean {
  return [429, 503, 504].includes(status) || (status >= 500 && (!body || retryAfterSeconds !== undefined));
}

function isErrorBody(body: unknown): body is { error: string } {
  return typeof body === "object" && body !== null && "error" in body && typeof body.error === "string";
}

/** Returns a 2xx response, and throws an AquiferError for any other. */
export async function checkStatus(response: Response): Promise<Response> {
  if (response.ok) return response;
  const body: unknown = await response.json().catch(() => undefined);
  const retryAfter = response.headers.get("Retry-After") ?? "";
  throw new AquiferError(response.status, body, /^\d+$/.test(retryAfter) ? Number(retryAfter) : undefined);
}
