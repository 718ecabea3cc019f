# Requests that create jobs.
paths:
  /jobs/batch:
    post:
      operationId: submitBatch
      tags: [jobs]
      summary: Submit up to 1,000 jobs
      description: >-
        The node accepts or rejects each job separately. If it rejects a member of a group, it also rejects the later
        jobs after that group: with 503 after a 429 or a 5xx, and otherwise with 400.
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
      description: >-
        Without `status`, `response_status` and `unsuccessful`, the filter selects failed jobs. It always implies `redrivable`.
        A body with `headers` needs `target`.
        It skips a route's call whose credentials were not stored, unless `headers` has them.
        Without `user_id`, the request needs an admin token or a user token.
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
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 200, default: 200}}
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
      description: >-
        The new job takes over the idempotency key. A job is redriven once. A repeat gets 409 if the rerun lacks the headers in its body, or has expired.
        A route's call whose credentials were not stored gets 409, unless `headers` has them.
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
        X-Aqueduct-Durability: {schema: {$ref: "#/components/schemas/Durability"}}
        X-Aqueduct-Active-Queues: {description: The tenants with unfinished jobs for the target., schema: {type: integer}}
        X-Aqueduct-Upstream-Backlog: {description: The target's unfinished jobs., schema: {type: integer}}
        X-Aqueduct-Queue-Backlog: {description: The tenant's unfinished jobs for the target., schema: {type: integer}}
        X-Aqueduct-Admission-Pressure: {description: Rises from 0 to 1 as the backlog nears its limit., schema: {type: number, format: double}}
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
      description: The scope `shared` uses one key across all users, and requires `AQUIFER_SHARED_IDEMPOTENCY_ENABLED`.
    SubmittedHeaders:
      type: [object, "null"]
      description: A header whose value is `null` counts as absent.
      maxProperties: 200
      additionalProperties: {type: [string, number, boolean, "null"]}
    Submission:
      type: object
      description: A job to submit. Exactly one of `url` and `pool_id` is required. The node ignores unknown fields with a warning, but rejects another queue's name for a field that the job lacks, such as `payload` without `body`.
      required: [method]
      properties:
        user_id: {type: [string, integer], description: The user that the job belongs to. Required unless the request has a user token.}
        idempotent_key:
          type: [string, integer]
          description: The node keeps one job for each user and key. Required unless the request has `Idempotency-Key`.
        idempotency_scope: {$ref: "#/components/schemas/IdempotencyScope"}
        method: {type: string, description: Any HTTP method except `CONNECT`.}
        url: {type: string, description: An absolute `http` or `https` URL without credentials.}
        pool_id: {type: string, description: The pool whose members receive the job.}
        headers: {$ref: "#/components/schemas/SubmittedHeaders"}
        body:
          description: A string, which is sent byte for byte, or an object or array, which is sent as JSON.
        body_base64: {type: string, contentEncoding: base64, description: A binary body instead of `body`.}
        webhook_url:
          type: string
          description: >-
            Where the node posts the result. `session:NAME`, with the name percent-encoded and an optional query of `route`,
            `user_id` and `host`, delivers it to a WebSocket session instead.
        webhook_headers:
          $ref: "#/components/schemas/SubmittedHeaders"
          description: Headers of the webhook, except those that frame, identify or sign it. They require `webhook_url`.
        max_retries:
          type: integer
          minimum: -1
          maximum: 100
          description: Retries after a failed attempt, or -1 to retry until the job's deadline. Without this field, a job gets 14 retries, or 4 through `/proxy` or in drain mode, and outlasts 10 minutes of throttling.
        webhook_max_retries:
          type: integer
          minimum: -1
          maximum: 100
          description: Retries of the webhook, or -1 to retry for 24 hours. The default is 10.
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
          description: One user's jobs with the same order key run one at a time, in the order of acceptance. At most 256 bytes, without control characters. Not available at `/proxy` or with the scope `shared`.
        group:
          type: [string, integer]
          maxLength: 256
          description: >-
            Makes the job a member of its user's group of that name, which has at most 256 bytes.
            Not available at `/proxy` or with the scope `shared`.
        after:
          type: [string, integer]
          maxLength: 256
          description: >-
            The job waits until no member of this group is unfinished, so submit the members first. A POST without a
            body gets `GroupResults`. It must differ from `group`, and is not available with `order_key`, at `/proxy`
            or with the scope `shared`.
        execute_before: {type: integer, format: int64, minimum: 0, description: The node does not send the job after this time.}
        execute_after: {type: integer, format: int64, description: Delays the job until this time. The limit is 30 days.}
        delay_ms: {type: integer, format: int64, description: Delays the job by this duration instead of `execute_after`.}
    Receipt:
      type: object
      required: [job_id, status]
      properties:
        job_id: {$ref: "#/components/schemas/JobID"}
        status: {$ref: "#/components/schemas/JobStatus"}
        duplicate: {type: boolean, description: The key belongs to an earlier job.}
        payload_mismatch: {type: boolean, description: "The earlier job has a different request, apart from credentials, trace headers and the spelling of JSON."}
        job_gone: {type: boolean, description: "The earlier job has run, and the node has deleted it for room. Its ID gets 404."}
        result_key: {type: string, description: The result's key in the shared idempotency store.}
        redrive_of: {$ref: "#/components/schemas/JobID"}
        result: {$ref: "#/components/schemas/Result"}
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
