# The head of the document, and the components that several topics use.
openapi: 3.1.0
info:
  title: Aquifer
  version: "1"
  summary: A load balancer with a durable queue.
  description: |
    A job is an HTTP request that a node stores and later sends. The target is the server that the request goes to.

    A node without configured tokens ignores the security requirements. The role `api` needs an API token or an admin token, and
    the role `admin` needs an admin token. A user token reaches the jobs, calls and WebSocket sessions of its own user, and gets
    403 from the operations that concern all users.

    Times are Unix milliseconds unless a field says otherwise. `X-Aqueduct-…` headers have `X-Aquifer-…` aliases. Later releases
    may add fields to responses.
servers:
  - {url: /, description: The node that serves this document.}
security:
  - bearerToken: [api]
  - headerToken: [api]
tags:
  - {name: jobs, description: "Submit, inspect, cancel and redrive jobs."}
  - {name: proxy, description: Send a request and wait for the target's response.}
  - {name: batches, description: "Inspect, cancel, download and delete the batches that clients have created under a route."}
  - {name: targets, description: "Inspect, pause and limit targets."}
  - {name: pools, description: Register the backends that share a pool's jobs.}
  - {name: node, description: "Health, metrics, the cluster and regions."}
  - {name: protocols, description: "WebSocket sessions, L8, MCP and A2A."}
components:
  securitySchemes:
    bearerToken:
      type: http
      scheme: bearer
      description: A token from `AQUIFER_API_TOKENS`, `AQUIFER_ADMIN_TOKENS` or `AQUIFER_USER_TOKENS`.
    headerToken:
      type: apiKey
      in: header
      name: X-Aqueduct-Token
      description: The same token in a header of its own, which leaves `Authorization` to the backend.
  headers:
    RetryAfter:
      description: The seconds to wait before the request is sent again.
      schema: {type: integer}
  responses:
    Invalid:
      description: The request breaks a rule. The message names the field, the rule and the value.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Error"}
          example: {error: idempotent_key is required}
    NotFound:
      description: The resource does not exist or has expired, or its feature is off.
      content: &error
        application/json:
          schema: {$ref: "#/components/schemas/Error"}
    Conflict:
      description: The job's state does not allow the request.
      content: *error
    TooLarge:
      description: The body exceeds `AQUIFER_MAX_BODY_BYTES`.
      content: *error
    Mismatch:
      description: The body does not match the target's schema, or the node is strict and the key belongs to a different request.
      content: *error
    Overloaded:
      description: A limit is reached. `limit_reason` names the limit.
      headers: &retryAfter
        Retry-After: {$ref: "#/components/headers/RetryAfter"}
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Error"}
          example: {error: the target has 8 of 8 unfinished jobs, limit_reason: upstream_queue, limit: 8, current: 8}
    Unavailable:
      description: The node is shutting down or cannot use its store. Send the request again.
      headers: *retryAfter
      content: *error
    Error:
      description: |
        Any other error: 401 without a valid token, 403 for a token without the role, 500 for an internal error, or 502 or 504 if
        another node or region does not respond. A job may have been stored despite a 5xx, so submit it again with the same key.
      content: *error
  schemas:
    Error:
      type: object
      required: [error]
      properties:
        error: {type: string, description: The message. Its wording may change between releases.}
        limit_reason: {type: string, description: The limit that rejected the request.}
        limit: {type: integer, format: int64}
        current: {type: integer, format: int64}
        limit_bytes: {type: integer, format: int64, description: The largest body that the node accepts.}
        warnings: {type: array, items: {type: string}}
        schema_route: {type: string, description: The target's route whose schema the body does not match.}
        schema_hash: {type: string}
        schema_errors: {type: array, items: {type: string}}
        job_id: {$ref: "#/components/schemas/JobID"}
        status: {$ref: "#/components/schemas/JobStatus"}
        reason: {type: string, description: "Why the job or the direct attempt failed."}
        upstream_status: {type: integer, description: The target's status in a failed direct attempt.}
        maybe_executed: {type: boolean, description: The target may have executed the request.}
        redirected: {type: boolean, description: The key has already been sent to another region.}
        region: {type: string, description: The region that did not respond.}
        owner_id: {type: string, description: The cluster node that did not respond.}
        tried_owner_ids: {type: array, items: {type: string}}
        absent_nodes: {type: array, items: {type: string}, description: "The members that are away, and may have the result."}
