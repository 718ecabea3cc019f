# Requests that create jobs.
paths:
  /jobs/batch:
    post:
      operationId: submitBatch
      tags: [jobs]
      summary: Submit up to 1,000 jobs
      description: |-
        The node accepts or rejects each job separately, and queues each user's jobs in the order of the request. If a job gets a 429 or a 5xx, the
        later jobs with its order key get 503, so that you can resend them in order.

        A job after a group is accepted after the request's members of that group. If one of those is rejected or has `payload_mismatch`, that job
        is rejected too: with 503 after a 429 or a 5xx, and otherwise with 400. The whole request must fit into `AQUIFER_MAX_BODY_BYTES`.
      parameters:
        - {$ref: "#/components/parameters/Durability"}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Batch"}
            example:
              jobs:
                - {user_id: ada, idempotent_key: row-1, method: GET, url: "https://api.example.com/rows/1"}
      responses:
        "200":
          description: One result for each job, in the order of the request.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/BatchResults"}
        "400": {$ref: "#/components/responses/Invalid"}
        "413": {$ref: "#/components/responses/TooLarge"}
        default: {$ref: "#/components/responses/Error"}
  /jobs/redrive:
    post:
      operationId: redriveFailedJobs
      tags: [jobs]
      summary: Redrive the finished jobs that match a filter
      description: |-
        Without `status`, `response_status` and `unsuccessful`, the filter selects failed jobs. It always implies `redrivable`. Without `user_id`,
        the request needs an admin token or a user token. A body with `headers` needs `target`, and one with `webhook_headers` needs `receiver`.

        The redrive never runs the lines of a batch. It skips a route's call whose credentials were not stored, unless `headers` has them, and a
        job that has failed with `result_lost`, unless `reason` selects it.

        It keeps the order of the jobs with one order key. Within each region, it reruns a group's members before the jobs after them.
      parameters:
        - {$ref: "#/components/parameters/UserFilter"}
        - {$ref: "#/components/parameters/TargetFilter"}
        - {$ref: "#/components/parameters/StatusFilter"}
        - {$ref: "#/components/parameters/WebhookFilter"}
        - {$ref: "#/components/parameters/ReceiverFilter"}
        - {$ref: "#/components/parameters/ResponseStatusFilter"}
        - {$ref: "#/components/parameters/ReasonFilter"}
        - {$ref: "#/components/parameters/KeyPrefixFilter"}
        - {$ref: "#/components/parameters/OrderKeyFilter"}
        - {$ref: "#/components/parameters/GroupFilter"}
        - {$ref: "#/components/parameters/Since"}
        - {$ref: "#/components/parameters/Until"}
        - {$ref: "#/components/parameters/Redrivable"}
        - {$ref: "#/components/parameters/Unsuccessful"}
        - name: again
          in: query
          description: Lets a filter with `webhook` select completed jobs. It needs `webhook`, and redrives no job twice.
          schema: {type: string, enum: ["true"]}
        - {$ref: "#/components/parameters/Scope"}
        - {$ref: "#/components/parameters/Cursor"}
        - {name: limit, in: query, description: The size of a page., schema: {type: integer, minimum: 1, maximum: 200, default: 200}}
      requestBody: {$ref: "#/components/requestBodies/HeaderChanges"}
      responses:
        "200":
          description: The new jobs.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/RedrivePage"}
        "400": {$ref: "#/components/responses/Invalid"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
  /jobs/{id}/redrive:
    post:
      operationId: redriveJob
      tags: [jobs]
      summary: Run a finished job again as a new job
      description: |-
        A job is redriven once. A repeat gets 409 if the rerun lacks the headers in the repeat's body, or has expired.

        The new job takes over the idempotency key, and holds it for at least as long as the original would have. If a later job with another
        request has that idempotency key, the rerun gets none. It inherits no deadline or delay, except that the rerun of a cancelled job keeps
        those that are still in the future.

        A route's call whose credentials were not stored gets 409, unless `headers` has them. A call with Gemini's `?key=` needs that API key in
        `X-Goog-Api-Key`, and a call with any other secret parameter cannot be redriven.
      parameters:
        - {$ref: "#/components/parameters/JobID"}
        - name: again
          in: query
          description: Creates a new job even if the job has been redriven before.
          schema: {type: string, enum: ["true"]}
      requestBody: {$ref: "#/components/requestBodies/HeaderChanges"}
      responses:
        "200":
          description: >-
            The job has been redriven before, or a later job has its idempotency key and the same request.
            The receipt is that job's, with `duplicate`.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Receipt"}
        "201": {$ref: "#/components/responses/Accepted"}
        "400": {$ref: "#/components/responses/Invalid"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
components:
  parameters:
    IdempotencyKey:
      name: Idempotency-Key
      in: header
      description: The idempotency key, unless the job has `idempotent_key`.
      schema: {type: string}
    Durability:
      name: X-Aqueduct-Durability
      in: header
      description: The minimum durability that the job must have before the node responds.
      schema: {$ref: "#/components/schemas/Durability"}
    MaxRetries:
      name: X-Aqueduct-Max-Retries
      in: header
      description: Overrides `max_retries`.
      schema: {type: integer, minimum: -1, maximum: 100}
    WebhookMaxRetries:
      name: X-Aqueduct-Webhook-Max-Retries
      in: header
      description: Overrides `webhook_max_retries`.
      schema: {type: integer, minimum: -1, maximum: 100}
    Priority:
      name: X-Aqueduct-Priority
      in: header
      description: The job's priority. It overrides `priority`.
      schema: {type: string, enum: [high, normal, low]}
    OrderKey:
      name: X-Aqueduct-Order-Key
      in: header
      description: "The job's order key. It overrides `order_key`. On a route, it requires `Prefer: respond-async`."
      schema: {type: string, maxLength: 256}
    AccountQueue:
      name: X-Aqueduct-Account-Queue
      in: header
      description: The value `enabled` gives the tenant its own queue on a node where tenants share a queue.
      schema: {type: string}
  requestBodies:
    HeaderChanges:
      description: Headers to set in the new job. Each replaces the header of the same name.
      content:
        application/json:
          schema:
            type: [object, "null"]
            additionalProperties: false
            properties:
              headers: {$ref: "#/components/schemas/SubmittedHeaders"}
              webhook_headers: {$ref: "#/components/schemas/SubmittedHeaders"}
          example: {headers: {Authorization: Bearer 7c1e}}
    Submission:
      required: true
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Submission"}
          example:
            user_id: ada
            idempotent_key: invoice-17
            method: POST
            url: https://api.example.com/charges
            headers: {Content-Type: application/json, Idempotency-Key: invoice-17}
            body: '{"amount": 12}'
            webhook_url: https://app.example.com/results/invoice-17
  responses:
    Accepted:
      description: The node has stored a new job.
      headers:
        X-Aqueduct-Durability: {schema: {$ref: "#/components/schemas/Durability"}, description: The durability that the job has.}
        X-Aqueduct-Active-Queues: {description: The tenants with unfinished jobs for the target., schema: {type: integer}}
        X-Aqueduct-Upstream-Backlog: {description: The target's unfinished jobs., schema: {type: integer}}
        X-Aqueduct-Queue-Backlog: {description: The tenant's unfinished jobs for the target., schema: {type: integer}}
        X-Aqueduct-Admission-Pressure: {description: "0 until the backlog is at 70 % of its limit, and then rising to 1 at the limit.", schema: {type: number, format: double}}
        X-Aqueduct-Rps: {description: "The advised rate of submissions, with `AQUIFER_INBOUND_RPS_ENABLED`.", schema: {type: number, format: double}}
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Receipt"}
          example: {job_id: 01a22bbc5920c09be2f05a94c5d3f7b1, status: queued}
  schemas:
    Durability:
      type: string
      enum: [flush, sync, replicated]
      description: With `flush`, a job survives a crash of the process. With `sync`, a job also survives a power failure. With `replicated`, it has a copy on another member or in Valkey, and survives the loss of the disk.
    IdempotencyScope:
      type: string
      enum: [user, shared]
      description: >-
        With `shared`, all users who submit an idempotency key get the same job, and only the first submitter's webhook is sent. It requires
        `AQUIFER_SHARED_IDEMPOTENCY_ENABLED`, and a user token gets 403, because it could get another user's job. In a cluster, such an idempotency
        key has an owner of its own. It is free again once the job's minimum retention has ended.
    SubmittedHeaders:
      type: [object, "null"]
      description: Up to 200 headers. A header whose value is `null` counts as absent.
      maxProperties: 200
      additionalProperties: {type: [string, number, boolean, "null"]}
    Submission:
      type: object
      description: |-
        A job to submit. Exactly one of `url` and `pool_id` is required. The node ignores an unknown field, and names it under `warnings` and in
        the header `X-Aqueduct-Warning`.

        A field of another queue gets 400 unless the job also has the field that replaces it here. Use `body` for `payload`, `data`, `json` and
        `request_body`; `delay_ms` or `execute_after` for `delay`, `delay_seconds`, `execute_at`, `run_at`, `scheduled_at`, `schedule_time` and
        `not_before`; `order_key` for `ordering_key` and `message_group_id`; and `webhook_url` for `webhook`, `callback` and `callback_url`.
      required: [method]
      properties:
        user_id: {type: [string, integer], description: "The user that the job belongs to, in at most 4 KiB. Required unless the request has a user token."}
        idempotent_key:
          type: [string, integer]
          description: >-
            The idempotency key, in at most 8 KiB. The node keeps one job for each user and idempotency key. Required unless the request has the
            header `Idempotency-Key`.
        idempotency_scope: {$ref: "#/components/schemas/IdempotencyScope", description: Whether the idempotency key matches across users. The default is `user`.}
        method: {type: string, description: Any HTTP method except `CONNECT`.}
        url: {type: string, description: "An absolute `http` or `https` URL of at most 64 KiB, with an ASCII host and no credentials."}
        pool_id: {type: string, description: The pool whose members receive the job.}
        headers: {$ref: "#/components/schemas/SubmittedHeaders", description: The headers of the request.}
        body:
          description: >-
            A string, which is sent byte for byte, or an object or array, which is sent as JSON. The node adds no `Content-Type` for a string.
        body_base64: {type: string, contentEncoding: base64, description: "A binary body instead of `body`, in standard base64 with padding."}
        webhook_url:
          type: string
          description: >-
            Where the node posts the result, in at most 64 KiB. `session:NAME`, with the name percent-encoded and an optional query of `route`,
            `user_id` and `host`, delivers it to a WebSocket session instead.
        webhook_headers:
          $ref: "#/components/schemas/SubmittedHeaders"
          description: Headers of the webhook, except those that frame, identify or sign it. They require `webhook_url`.
        max_retries:
          type: integer
          minimum: -1
          maximum: 100
          description: >-
            Retries after a failed attempt, or -1 to retry until the job's deadline. See docs/guides/retries.md for the default. A job that sets it
            uses a retry for every attempt that connects, even while its target is down or throttles. A job without it gets only 4 retries through
            `/proxy`, in drain mode, from an agent, as a line of a batch, or after a 501. An attempt that a crash interrupts uses a retry, and a
            direct attempt uses none.
        webhook_max_retries:
          type: integer
          minimum: -1
          maximum: 100
          description: >-
            Retries of the webhook, or -1 to retry for 24 hours. The default is 10. With fewer, the webhook does not wait for a receiver that is
            down.
        stream_response:
          type: boolean
          description: Keeps the response for `GET /jobs/{id}/response`.
        timeout_ms:
          type: integer
          minimum: 0
          maximum: 86400000
          description: The timeout of one attempt, or 0 for none. The default is the target's timeout.
        cost:
          type: number
          format: double
          minimum: 0.001
          maximum: 1000000000
          description: What an attempt uses of the target's cost budget. The default is 1, or the estimated tokens.
        priority: {type: string, enum: [high, normal, low], description: The order among the tenant's waiting jobs. The default is `normal`.}
        order_key:
          type: string
          maxLength: 256
          description: >-
            One user's jobs with the same order key run one at a time, in the order of acceptance, whatever their targets and priorities. It has no
            control characters. Beyond 10,000 unfinished jobs with one order key, a submission gets 429. Not available at `/proxy` or with the
            scope `shared`.
        group:
          type: [string, integer]
          maxLength: 256
          description: >-
            Makes the job a member of its user's group of that name. Not available at `/proxy` or with the scope `shared`. A member may add members
            while it runs, and a redriven member is replaced by its rerun. The duplicate of a job outside the group is no member.
        after:
          type: [string, integer]
          maxLength: 256
          description: >-
            The job waits until no member of this group is unfinished, so submit the members first. A POST without a body gets `GroupResults`, and
            any other job is sent as you wrote it. The name must differ from `group`, and is not available with `order_key`, at `/proxy` or with
            the scope `shared`. The members do not expire while the job is unfinished, and its default deadline is a day after the latest of
            theirs. Jobs that wait for each other's groups fail at their deadlines.
        execute_before:
          type: integer
          format: int64
          minimum: 0
          description: >-
            The node does not send the job after this time. If it has already passed, the job is accepted and fails. Without it, a job gets 24 more
            hours for each job ahead of it with the same order key, and its own retries end 24 hours after its first attempt.
        execute_after:
          type: integer
          format: int64
          description: >-
            Delays the job until this time, by at most 30 days. The job then joins the back of its user's queue. Jobs that are due together keep
            their order, and can fill their target's backlog. Not available at `/proxy`.
        delay_ms: {type: integer, format: int64, description: Delays the job by this duration instead of `execute_after`.}
    Receipt:
      type: object
      required: [job_id, status]
      properties:
        job_id: {$ref: "#/components/schemas/JobID"}
        status: {$ref: "#/components/schemas/JobStatus"}
        duplicate: {type: boolean, description: The idempotency key belongs to an earlier job.}
        payload_mismatch:
          type: boolean
          description: >-
            The earlier job has another method, URL, headers or body, or is outside this job's group. The comparison ignores three things. It
            ignores credentials: headers with a secret name, except `Idempotency-Key` and names of data such as `X-Routing-Key`, and parameters
            such as `access_token` or `api_key`, but not `key`, `code` or `token`. It ignores trace headers, such as `traceparent`, `baggage`,
            `X-Request-Id` and `X-Correlation-Id`. And in a body whose `Content-Type` is JSON, it ignores white space, escapes, the order of names,
            and the spelling of numbers. The webhook and the schedule are not compared.
        job_gone: {type: boolean, description: "The earlier job has run, and the node has deleted it for room. Its ID gets 404."}
        result_key: {type: string, description: The result's key in the shared idempotency store.}
        redrive_of: {$ref: "#/components/schemas/JobID", description: The job that this one runs again.}
        result: {$ref: "#/components/schemas/Result", description: "At `/proxy`, the result of the earlier job if that has finished."}
        warnings: {type: array, items: {type: string}, description: Likely mistakes in the submission.}
    Batch:
      type: object
      required: [jobs]
      properties:
        jobs: {type: array, minItems: 1, maxItems: 1000, items: {$ref: "#/components/schemas/Submission"}}
    BatchResults:
      type: object
      required: [results]
      properties:
        results: {type: array, items: {$ref: "#/components/schemas/BatchResult"}}
    BatchResult:
      type: object
      required: [http_status, response]
      properties:
        http_status: {type: integer, description: The status that `POST /jobs` returns for the job.}
        retry_after_seconds: {type: integer, description: Present if the job may be submitted again.}
        durability: {$ref: "#/components/schemas/Durability"}
        response:
          description: A receipt for the statuses 200 and 201, and otherwise an error.
          anyOf:
            - {$ref: "#/components/schemas/Receipt"}
            - {$ref: "#/components/schemas/Error"}
    RedrivePage:
      type: object
      required: [redriven]
      properties:
        redriven: {type: array, items: {$ref: "#/components/schemas/Receipt"}}
        kept: {type: integer, description: "The selected jobs that lack their credentials, or that another request has just redriven."}
        oldest_created_at: {$ref: "#/components/schemas/OldestCreatedAt"}
        next_cursor: {type: string, description: Absent on the last page.}
        skipped_nodes: {$ref: "#/components/schemas/SkippedNodes"}
        left_out: {$ref: "#/components/schemas/LeftOut"}
