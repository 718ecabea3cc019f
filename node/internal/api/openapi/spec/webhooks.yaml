# The webhook that a node posts when a job finishes, its redelivery and its cancellation.
paths:
  /jobs/{id}/webhook/redrive:
    post:
      operationId: redeliverWebhook
      tags: [jobs]
      summary: Redeliver a finished job's webhook
      description: >-
        A pending webhook skips its backoff, and one in flight gets 409. If the receiver has asked for the wait with `Retry-After`, resume its host
        too.
      parameters:
        - {$ref: "#/components/parameters/JobID"}
      requestBody:
        description: Either headers to set in the webhook, or the host of the session that gets the delivery.
        content:
          application/json:
            schema:
              type: [object, "null"]
              additionalProperties: false
              properties:
                webhook_headers: {$ref: "#/components/schemas/SubmittedHeaders"}
                host: {type: string, description: Replaces `host` in a `webhook_url` that names a session at a route.}
            example: {webhook_headers: {Authorization: Bearer 7c1e}}
      responses:
        "202":
          description: The webhook is pending again.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Redelivery"}
        "400": {$ref: "#/components/responses/Invalid"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
  /jobs/{id}/webhook/cancel:
    post:
      operationId: cancelWebhook
      tags: [jobs]
      summary: Drop a pending webhook
      description: The node cuts off a request in flight, but the receiver may have read it.
      parameters:
        - {$ref: "#/components/parameters/JobID"}
      responses:
        "200":
          description: The webhook is failed.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Redelivery"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
  /webhooks/redrive:
    post:
      operationId: redeliverWebhooks
      tags: [jobs]
      summary: Redeliver the webhooks that match a filter
      description: >-
        The default scope is the cluster. New headers require one host as `receiver`. Without `user_id`, the request needs an admin token or a user
        token. New headers apply only to the redelivered webhooks, and not to those of unfinished jobs.
      parameters:
        - {name: webhook, in: query, required: true, schema: {type: string, enum: [rejected, failed, pending, delivered, skipped]}}
        - {$ref: "#/components/parameters/ReceiverFilter"}
        - {$ref: "#/components/parameters/UserFilter"}
        - {$ref: "#/components/parameters/TargetFilter"}
        - {$ref: "#/components/parameters/StatusFilter"}
        - {$ref: "#/components/parameters/ResponseStatusFilter"}
        - {$ref: "#/components/parameters/ReasonFilter"}
        - {$ref: "#/components/parameters/KeyPrefixFilter"}
        - {$ref: "#/components/parameters/OrderKeyFilter"}
        - {$ref: "#/components/parameters/GroupFilter"}
        - {$ref: "#/components/parameters/Since"}
        - {$ref: "#/components/parameters/Until"}
        - {$ref: "#/components/parameters/Redrivable"}
        - {$ref: "#/components/parameters/Unsuccessful"}
        - {$ref: "#/components/parameters/Scope"}
        - {$ref: "#/components/parameters/Cursor"}
        - {name: limit, in: query, description: The size of a page., schema: {type: integer, minimum: 1, maximum: 200, default: 200}}
      requestBody: {$ref: "#/components/requestBodies/WebhookHeaderChanges"}
      responses:
        "200":
          description: One page of jobs whose webhooks are queued. An empty page may still have a cursor.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/RedeliveryPage"}
        "400": {$ref: "#/components/responses/Invalid"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
webhooks:
  jobFinished:
    post:
      operationId: jobFinished
      tags: [jobs]
      summary: A job has finished
      description: >-
        The node posts to the job's `webhook_url` at least once. With `AQUIFER_WEBHOOK_SECRET`, the request has a Standard Webhooks signature in
        `webhook-id`, `webhook-timestamp` and `webhook-signature`. A receiver that supports L8 gets an L8 signature, and can ask for an encrypted
        body.
      security: []
      parameters:
        - {name: X-Aqueduct-Delivery-Id, in: header, description: Identifies the delivery across its attempts., schema: {type: string}}
        - {name: X-Aqueduct-Delivery-Attempt, in: header, schema: {type: integer}}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/WebhookPayload"}
            example: {job_id: 01a22bbc5920c09be2f05a94c5d3f7b1, status: completed, response_status: 200, body: pong}
      responses:
        2XX: {description: The webhook is delivered.}
        default: {description: "The node retries after 404, 408, 425, 429 and 5xx. Any other status ends the delivery. So does an error with `X-Aqueduct-No-Retry: true`."}
components:
  requestBodies:
    WebhookHeaderChanges:
      description: Headers to set in the webhook. Each replaces the header of the same name.
      content:
        application/json:
          schema:
            type: [object, "null"]
            additionalProperties: false
            properties:
              webhook_headers: {$ref: "#/components/schemas/SubmittedHeaders"}
          example: {webhook_headers: {Authorization: Bearer 7c1e}}
  schemas:
    WebhookState:
      type: string
      enum: [none, pending, delivered, rejected, failed, skipped]
      description: The state of a webhook's delivery. See docs/reference/api.md#webhook-states.
    WebhookStatus:
      type: object
      required: [state, attempts, last_status]
      properties:
        state: {$ref: "#/components/schemas/WebhookState"}
        attempts: {type: integer}
        last_status: {type: integer, description: "The receiver's latest HTTP status, or 0."}
        last_error: {type: string, description: "The error class of the latest attempt, or `host_required` for a session."}
        last_location: {type: string, description: "The `Location` of a redirect, without credentials and query."}
        delivered_at: {type: integer, format: int64}
    Redelivery:
      type: object
      required: [job_id, webhook]
      properties:
        job_id: {$ref: "#/components/schemas/JobID"}
        webhook:
          type: object
          required: [state]
          properties:
            state: {$ref: "#/components/schemas/WebhookState"}
        headers_replaced: {type: boolean, description: Present if the node has stored new headers.}
    RedeliveryPage:
      type: object
      required: [queued]
      properties:
        queued: {type: array, items: {$ref: "#/components/schemas/JobID"}}
        oldest_created_at: {$ref: "#/components/schemas/OldestCreatedAt"}
        next_cursor: {type: string, description: Absent on the last page.}
        skipped_nodes: {$ref: "#/components/schemas/SkippedNodes"}
        left_out: {$ref: "#/components/schemas/LeftOut"}
    WebhookPayload:
      type: object
      description: The response fields are absent if the node ended the job, for example at its deadline.
      required: [job_id, status]
      properties:
        job_id: {$ref: "#/components/schemas/JobID"}
        status: {$ref: "#/components/schemas/JobStatus"}
        reason: {type: string, description: Why the job failed.}
        response_status: {type: integer}
        response_headers: {$ref: "#/components/schemas/Headers"}
        body: {type: string}
        body_encoding: {$ref: "#/components/schemas/BodyEncoding"}
        body_truncated: {type: boolean}
