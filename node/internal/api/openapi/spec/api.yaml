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
    may add fields to responses. A job may have been stored despite a 5xx, so submit it again with the same idempotency key.
servers:
  - {url: /, description: The node that serves this document.}
security:
  - bearerToken: [api]
  - headerToken: [api]
tags:
  - {name: jobs, description: "Submit, inspect, cancel and redrive jobs."}
  - {name: proxy, description: "Send a request and wait for the target's response, and inspect the named routes and their users."}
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
      description: The request breaks a rule, and will fail again unless you change it.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Error"}
          example: {error: idempotent_key is required}
    NotFound:
      description: >-
        The resource does not exist or has expired, or its feature is off. While a node or a region that may have a job is unreachable, a lookup
        gets 502 or 503 instead.
      content: &error
        application/json:
          schema: {$ref: "#/components/schemas/Error"}
    Conflict:
      description: >-
        The present state does not allow the request. For example, you cannot cancel a finished job, run an unfinished one again, or change a
        pool's backend that the YAML file defines.
      content: *error
    TooLarge:
      description: The body exceeds `AQUIFER_MAX_BODY_BYTES`. The node closes the connection.
      content: *error
    Mismatch:
      description: >-
        The idempotency key belongs to a different request, and `AQUIFER_IDEMPOTENCY_STRICT` is on. At `/proxy`, it is enough that the node has a
        job with that idempotency key and other credentials. A body that violates the target's schema also gets this status.
      content: *error
    Overloaded:
      description: >-
        The node has no room for the job, or has too many overrides, pools or members. `limit_reason` names the limit. Send the request again after
        the time in `Retry-After`.
      headers: &retryAfter
        Retry-After: {$ref: "#/components/headers/RetryAfter"}
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Error"}
          example: {error: the target has 8 of 8 unfinished jobs, limit_reason: upstream_queue, limit: 8, current: 8}
    Unavailable:
      description: >-
        The node cannot serve the request at present, so send it again after the time in `Retry-After`. It may be starting or joining its cluster,
        or waiting for the user's owner. Its disk may be full or stalled, as `limit_reason` then says. An earlier job with the idempotency key may
        be about to disappear, or a deletion may not have reached a node or Valkey. A node that is shutting down, or that gets a job from outside
        its trusted networks, adds `X-Aqueduct-Node-State` and closes the connection.
      headers: *retryAfter
      content: *error
    Error:
      description: |-
        401: The request has no valid token.

        403: The token lacks the role.

        500: The node has had an internal error, whose details are in its log.

        502: Another node or region was not reachable. If no node could take a submitted job, the job does not run.

        504: The owner has received the request, and has not responded within 10 s. A submitted job may still run.
      content: *error
  schemas:
    Error:
      type: object
      required: [error]
      properties:
        error: {type: string, description: The message. Its wording may change between releases.}
        limit_reason: {type: string, description: The limit that rejected the request.}
        limit: {type: integer, format: int64, description: The value of that limit.}
        current: {type: integer, format: int64, description: "How much of it is in use, if the node knows."}
        limit_bytes: {type: integer, format: int64, description: The largest body that the node accepts.}
        warnings: {type: array, items: {type: string}, description: Likely mistakes in the submission.}
        schema_route: {type: string, description: The target's route whose schema the body does not match.}
        schema_hash: {type: string, description: Identifies that schema.}
        schema_errors: {type: array, items: {type: string}, description: How the body violates it. It lists up to 20 violations.}
        job_id: {$ref: "#/components/schemas/JobID", description: "The job, as when a cancellation comes too late."}
        status: {$ref: "#/components/schemas/JobStatus", description: That job's status.}
        reason: {type: string, description: "Why the job or the direct attempt failed."}
        upstream_status: {type: integer, description: The target's status in a failed direct attempt.}
        maybe_executed: {type: boolean, description: The target may have executed the request.}
        redirected: {type: boolean, description: "In the 503 of a region: that region has itself sent a request with this idempotency key to another region."}
        region: {type: string, description: The region that did not respond.}
        owner_id: {type: string, description: The cluster node that did not respond.}
        tried_owner_ids: {type: array, items: {type: string}, description: The cluster nodes that this node has tried.}
        absent_nodes: {type: array, items: {type: string}, description: "The members that are away, and may have the result."}
