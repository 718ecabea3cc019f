# Jobs and their results. The schemas of submissions are in submit.yaml.
paths:
  /jobs:
    post:
      operationId: submitJob
      tags: [jobs]
      summary: Submit a job
      description: The body may be compressed with `gzip`, `deflate`, `br` or `zstd`. See docs/guides/jobs.md.
      parameters:
        - {$ref: "#/components/parameters/IdempotencyKey"}
        - {$ref: "#/components/parameters/Durability"}
        - {$ref: "#/components/parameters/MaxRetries"}
        - {$ref: "#/components/parameters/WebhookMaxRetries"}
        - {$ref: "#/components/parameters/Priority"}
        - {$ref: "#/components/parameters/OrderKey"}
        - {$ref: "#/components/parameters/AccountQueue"}
      requestBody: {$ref: "#/components/requestBodies/Submission"}
      responses:
        "200":
          description: The idempotency key belongs to an earlier job, which the node returns even if it is overloaded.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Receipt"}
              example: {job_id: 01a22bbc5920c09be2f05a94c5d3f7b1, status: completed, duplicate: true}
        "201": {$ref: "#/components/responses/Accepted"}
        "400": {$ref: "#/components/responses/Invalid"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "422": {$ref: "#/components/responses/Mismatch"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
    get:
      operationId: listJobs
      tags: [jobs]
      summary: List jobs from newest to oldest
      description: >-
        Without `user_id`, the request needs an admin token or a user token. A page ends early once its jobs have 1 MiB of user IDs, idempotency
        keys and URLs, so follow `next_cursor` until it is absent. The command line and the clients for Python and TypeScript do that for you.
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
        - {$ref: "#/components/parameters/Scope"}
        - {$ref: "#/components/parameters/Cursor"}
        - {name: limit, in: query, description: The size of a page., schema: {type: integer, minimum: 1, maximum: 200, default: 50}}
      responses:
        "200":
          description: One page of jobs. An empty page may still have a cursor.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/JobPage"}
        "400": {$ref: "#/components/responses/Invalid"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: deleteJobs
      tags: [jobs]
      summary: Delete the finished jobs that match a filter
      description: |-
        It keeps the jobs that are unfinished, have a pending webhook or belong to a batch. It also deletes the jobs' copies outside the scope.
        Follow `next_cursor` to the end, because the last page stores the deletion for the nodes in `skipped_nodes`. Without `user_id`, the request
        needs an admin token or a user token.

        Only a deletion by user alone, or with `all`, also frees the idempotency keys of jobs that were deleted for room. While Valkey is down, a
        node that uses it deletes nothing, and responds with 503.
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
        - {$ref: "#/components/parameters/Scope"}
        - {$ref: "#/components/parameters/Cursor"}
        - {name: limit, in: query, description: The size of a page., schema: {type: integer, minimum: 1, maximum: 200, default: 200}}
        - {name: all, in: query, description: Required for a filter that selects every finished job., schema: {type: boolean, enum: [true]}}
      responses:
        "200":
          description: One page of deleted jobs. An empty page may still have a cursor.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/DeletePage"}
        "400": {$ref: "#/components/responses/Invalid"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
  /jobs/cancel:
    post:
      operationId: cancelJobs
      tags: [jobs]
      summary: Cancel the unfinished jobs that match a filter
      description: >-
        With `webhook=pending`, it drops the pending webhooks of finished jobs instead.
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
        - {$ref: "#/components/parameters/Scope"}
        - {$ref: "#/components/parameters/Cursor"}
        - {name: limit, in: query, description: The size of a page., schema: {type: integer, minimum: 1, maximum: 200, default: 200}}
        - {name: all, in: query, description: Required for a filter that selects every unfinished job., schema: {type: boolean, enum: [true]}}
      responses:
        "200":
          description: One page of cancelled jobs. An empty page may still have a cursor.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/CancelPage"}
        "400": {$ref: "#/components/responses/Invalid"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
  /jobs/{id}:
    get:
      operationId: getJob
      tags: [jobs]
      summary: Get a job with its attempts and its result
      parameters:
        - {$ref: "#/components/parameters/JobID"}
        - {name: result, in: query, description: Returns only the first 64 KiB of a large body., schema: {enum: [start], type: string}}
      responses:
        "200":
          description: The job.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Job"}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: deleteJob
      tags: [jobs]
      summary: Delete a finished job
      description: >-
        It removes the job with its result and its credentials from all nodes and from Valkey, and frees its idempotency key.
        A job that is unfinished, has a pending webhook or belongs to a batch gets 409. A 503 names the places where a copy may remain.
      parameters:
        - {$ref: "#/components/parameters/JobID"}
      responses:
        "200":
          description: The job is deleted.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/DeletedJob"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
  /jobs/{id}/cancel:
    post:
      operationId: cancelJob
      tags: [jobs]
      summary: Cancel a job
      description: >-
        The node fails the job, closes its request if one is in flight, and sends its webhook. A 200 means that the cancellation is on disk, and a
        409 that the job had already finished.
      parameters:
        - {$ref: "#/components/parameters/JobID"}
      responses:
        "200":
          description: This request or an earlier request has cancelled the job. The job has failed with the reason `cancelled`.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Job"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
  /results:
    get:
      operationId: getResult
      tags: [jobs]
      summary: Get a result by its idempotency key
      description: An unfinished job gets 404, and so does one whose idempotency key is free again.
      parameters:
        - {name: idempotent_key, in: query, required: true, schema: {type: string, minLength: 1}}
        - {name: user_id, in: query, description: Required unless the scope is `shared` or the request has a user token., schema: {type: string}}
        - {name: idempotency_scope, in: query, schema: {$ref: "#/components/schemas/IdempotencyScope"}}
        - {name: result, in: query, description: Returns only the first 64 KiB of a large body., schema: {enum: [start], type: string}}
      responses:
        "200":
          description: The result of the finished job that has the key.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/KeyResult"}
        "400": {$ref: "#/components/responses/Invalid"}
        "404": {$ref: "#/components/responses/NotFound"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
  /results/call:
    get:
      operationId: getCallResult
      tags: [jobs]
      summary: Get the result of a route's call by its headers
      description: The API key or `X-Aqueduct-User-ID` names the user, as it did in the call.
      parameters:
        - {name: Idempotency-Key, in: header, required: true, schema: {type: string, minLength: 1}}
      responses:
        "200":
          description: The result of the finished call.
          headers:
            X-Aqueduct-Lookup: {description: "`call`, also with an error. It tells the node from a site that serves any path.", schema: {type: string}}
          content:
            application/json:
              schema: {$ref: "#/components/schemas/KeyResult"}
        "400": {$ref: "#/components/responses/Invalid"}
        "404": {$ref: "#/components/responses/NotFound"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
components:
  parameters:
    JobID: {name: id, in: path, required: true, schema: {$ref: "#/components/schemas/JobID"}}
    UserFilter: {name: user_id, in: query, description: Selects the jobs of one user., schema: {type: string, minLength: 1}}
    TargetFilter: {name: target, in: query, description: "Selects the jobs for one `host` or `host:port`.", schema: {type: string, minLength: 1}}
    StatusFilter: {name: status, in: query, schema: {$ref: "#/components/schemas/JobStatus"}, description: Selects the jobs with this status.}
    WebhookFilter: {name: webhook, in: query, schema: {$ref: "#/components/schemas/WebhookState"}, description: Selects the jobs whose webhook is in this state.}
    ResponseStatusFilter:
      name: response_status
      in: query
      description: Selects the jobs whose latest response had this status, such as `401`, or this class, such as `4xx`.
      schema: {type: string, pattern: "^[1-9]([0-9]{2}|[xX]{2})$"}
    ReasonFilter: {name: reason, in: query, description: Selects the jobs whose failure reason starts with this text., schema: {type: string, minLength: 1}}
    KeyPrefixFilter: {name: key_prefix, in: query, description: Selects the jobs whose idempotency key starts with this text., schema: {type: string, minLength: 1}}
    ReceiverFilter: {name: receiver, in: query, description: "Selects the jobs whose webhook goes to this `host` or `host:port`, or with `*` to any.", schema: {type: string, minLength: 1}}
    OrderKeyFilter: {name: order_key, in: query, description: Selects the jobs with this order key., schema: {type: string, minLength: 1}}
    Since:
      name: since
      in: query
      description: Selects the jobs that finished, or are unfinished and were accepted, at or after this time.
      schema: {type: integer, format: int64}
    Until: {name: until, in: query, description: "Like `since`, but before this time.", schema: {type: integer, format: int64}}
    Redrivable:
      name: redrivable
      in: query
      description: Selects the finished jobs that have their request and were not redriven, except reruns that completed with a 2xx, a 3xx, or a 404 or 410 to a DELETE. Cancelled jobs match only if `reason` selects them.
      schema: {type: boolean, enum: [true]}
    Unsuccessful:
      name: unsuccessful
      in: query
      description: Selects the jobs that have failed, and those that have completed with a 4xx or a 5xx, or as a line of a batch with a 3xx.
      schema: {type: boolean, enum: [true]}
    Scope:
      name: scope
      in: query
      description: >-
        Whose jobs to select. `cluster` means `region`. The default is `fleet` for one user's jobs, and else `region`.
        With `fleet`, a change has its own cursors, and `limit` applies to each region.
      schema: {type: string, enum: [node, region, fleet, cluster]}
    ReportScope:
      name: scope
      in: query
      description: The nodes whose unfinished work is added up. The default is this node.
      schema: {type: string, enum: [node, region, fleet, cluster]}
    Cursor: {name: cursor, in: query, description: The `next_cursor` of the previous page., schema: {type: string}}
  schemas:
    JobID:
      type: string
      description: The ID of a job. A node issues 32 hexadecimal digits, which sort by the time of acceptance.
    JobStatus:
      type: string
      enum: [queued, completed, failed]
      description: >-
        A job is `queued` until it finishes. It has `completed` if it got a response that is not retried, such as a 200, or a 404 to a GET. Most
        3xx and 4xx responses fail a POST, PUT, PATCH or DELETE.
    Headers:
      type: object
      additionalProperties: {type: string}
    BodyEncoding:
      type: string
      enum: [base64]
      description: Present if the body is not UTF-8.
    JobPage:
      type: object
      required: [jobs]
      properties:
        jobs: {type: array, items: {$ref: "#/components/schemas/Job"}}
        next_cursor: {type: string, description: Absent on the last page.}
        skipped_nodes: {$ref: "#/components/schemas/SkippedNodes"}
        left_out: {$ref: "#/components/schemas/LeftOut"}
    CancelPage:
      type: object
      required: [cancelled]
      properties:
        cancelled: {type: array, items: {$ref: "#/components/schemas/JobID"}}
        webhooks_queued: {type: integer, description: The number of webhooks that report these cancellations.}
        operation_id: {$ref: "#/components/schemas/StoredAs"}
        may_still_run: {$ref: "#/components/schemas/MayStillRun"}
        next_cursor: {type: string, description: Absent on the last page.}
        skipped_nodes: {$ref: "#/components/schemas/SkippedNodes"}
        left_out: {$ref: "#/components/schemas/LeftOut"}
    DeletedJob:
      type: object
      required: [job_id, deleted]
      properties:
        job_id: {$ref: "#/components/schemas/JobID"}
        deleted: {type: boolean, description: Always true.}
        operation_id: {$ref: "#/components/schemas/StoredAs"}
    DeletePage:
      type: object
      required: [deleted]
      properties:
        deleted: {type: array, items: {$ref: "#/components/schemas/JobID"}}
        kept: {type: integer, description: "The number of matching jobs that are unfinished, have a pending webhook or belong to a batch."}
        operation_id: {$ref: "#/components/schemas/StoredAs"}
        may_still_run: {$ref: "#/components/schemas/MayStillRun"}
        next_cursor: {type: string, description: Absent on the last page.}
        skipped_nodes: {$ref: "#/components/schemas/SkippedNodes"}
        left_out: {$ref: "#/components/schemas/LeftOut"}
    OldestCreatedAt:
      type: integer
      format: int64
      description: When the oldest job that this page repeats was accepted. Absent on an empty page.
    LeftOut:
      type: array
      description: >-
        The other nodes and regions that are outside the scope. A region's name follows the word `region`.
        A filter with the scope `fleet` names the regions that were drained or taken over, and have not responded.
      items: {type: string}
    SkippedNodes:
      type: array
      description: The nodes and regions whose jobs the page lacks, because they are away, did not respond or do not support the filter.
      items:
        type: object
        required: [node_id, error]
        properties:
          node_id: {type: string, description: "A node's ID, or the word `region` and its name."}
          error: {type: string}
          away: {type: boolean, description: "The node has left its cluster, and may have jobs on its disk."}
          stopped: {type: boolean, description: "It is known to be stopped, and applies the stored operation when it starts."}
    Job:
      type: object
      description: A job. Lists omit `headers`, `webhook_headers`, `waiting`, `attempts` and `result`. Secrets in `url`, `final_url`, `webhook_url` and the headers are redacted.
      required: [job_id, status, user_id, url, method, webhook_url, created_at, execute_before, max_retries, webhook]
      properties:
        job_id: {$ref: "#/components/schemas/JobID"}
        status: {$ref: "#/components/schemas/JobStatus"}
        user_id: {type: string}
        idempotent_key: {type: string}
        order_key: {type: string}
        group: {type: string, description: The group of which the job is a member.}
        after: {type: string, description: The group that the job waits for.}
        url: {type: string, description: "For a pool job empty, or the path and query of a route's call."}
        pool_id: {type: string}
        method: {type: string}
        webhook_url: {type: string, description: Empty if the job has no webhook.}
        created_at: {type: integer, format: int64, description: When the node accepted the job.}
        execute_before: {type: integer, format: int64, description: "The deadline that the client set, or 0."}
        execute_after: {type: integer, format: int64, description: When a delayed job is due.}
        max_retries: {type: integer}
        retries_from_target: {type: boolean, description: "The job sets no retries, and `max_retries` is what its target's entry now says."}
        final_url:
          type: string
          description: >-
            The URL that gave the result, if the node followed a redirect. Lists omit it. The result's header `X-Aqueduct-Final-Url` has it too. A
            followed redirect can turn a POST into a GET of a login page, which then completes the job.
        webhook_max_retries: {type: integer}
        timeout_ms: {type: integer, format: int64}
        cost: {type: number, format: double}
        priority: {type: string, enum: [high, low], description: Absent for `normal`.}
        route: {type: string, description: The route through which the call arrived.}
        model: {type: string, description: The model that a route's call names.}
        batch_id: {type: string, description: The batch whose line the job runs.}
        request_withheld: {type: boolean, description: "The body and the credentials were not stored, so the job cannot be redriven."}
        reason: {type: string, description: Why the job failed. It is `internal panic` after an internal error.}
        redrive_of: {$ref: "#/components/schemas/JobID", description: The job that this one runs again.}
        redriven_as:
          $ref: "#/components/schemas/JobID"
          description: >-
            The job's rerun, or a later job that has taken its idempotency key. A redrive by filter skips a job that has this field.
        response_status: {type: integer, description: The HTTP status of the latest attempt that has ended. Absent without a response.}
        duration_ms: {type: integer, format: int64, description: The duration of that attempt.}
        webhook: {$ref: "#/components/schemas/WebhookStatus", description: The state of the webhook's delivery.}
        headers: {$ref: "#/components/schemas/Headers", description: The headers of the request.}
        webhook_headers: {$ref: "#/components/schemas/Headers"}
        progress: {$ref: "#/components/schemas/Progress", description: Where the job's time went.}
        region: {type: string, description: "The region that has the job. Only in lists, and only if the nodes have regions."}
        waiting: {$ref: "#/components/schemas/Waiting", description: Why the job is not running.}
        attempts:
          type: array
          description: The attempts that have ended. The list holds at most the first attempt and the latest 49.
          items: {$ref: "#/components/schemas/Attempt"}
        result: {$ref: "#/components/schemas/Result", description: "The target's final response, once the job has finished."}
    Progress:
      type: object
      description: Where the job's time went.
      required: [phase, elapsed_ms, wait_ms, run_ms]
      properties:
        phase: {type: string, enum: [waiting, running, finished]}
        elapsed_ms: {type: integer, format: int64, description: "The time from the job's acceptance until its end, or until now."}
        wait_ms: {type: integer, format: int64, description: The part of that time outside of attempts.}
        run_ms: {type: integer, format: int64, description: The part of that time in attempts.}
        wait_reason: {type: string, description: "What a waiting job waits for now, and what any other has waited for the longest. See docs/reference/pacing.md#wait-reasons."}
        backend: {type: string, description: The pool member or the host that got the latest request. Absent while the job waits.}
    Waiting:
      type: object
      description: Why a job is not running.
      required: [for, since]
      properties:
        for:
          type: string
          description: A coarser form of `progress.wait_reason`, such as `rate`, `concurrency`, `fair_share`, `retry_after`, `backoff`, `delay`, `order`, `group`, `not_ready`, `target_down` or `pool_empty`. With `prompt_cache`, a call waits for the backend that has its prompt cached, or for room in a backend's cache.
        position: {type: integer, description: "The position in the tenant's queue: 1 is next, and 1000 means 1000 or more."}
        eta_ms: {type: integer, format: int64, description: The estimated time until the job is sent.}
        waits_for: {type: string, description: "With `order`, the ID of the first unfinished job with the same order key."}
        down_since: {type: integer, format: int64, description: "With `target_down`, when the target went down."}
        held_until: {type: integer, format: int64, description: "With `target_down`, when the target's jobs begin to fail."}
        last_error: {type: string, description: "With `target_down`, the latest failure at the target."}
        since: {type: integer, format: int64, description: When this wait began.}
    Attempt:
      type: object
      required: [number, started_at, duration_ms, response_status]
      properties:
        number: {type: integer, description: Starts at 1.}
        started_at: {type: integer, format: int64}
        duration_ms: {type: integer, format: int64}
        response_status: {type: integer, description: "The HTTP status, or 0 if there was no response."}
        error: {type: string, description: "Why there was no complete response, such as `timeout`. See docs/reference/api.md#error-classes."}
        late: {type: boolean, description: No node sets it. It remains for released clients.}
        maybe_executed: {type: boolean, description: The attempt failed and the target may have read the request.}
        retry_after: {type: string, description: "The wait that the target asked for, as the target wrote it."}
        retry_wait_ms: {type: integer, format: int64, description: How long the job waited after this attempt.}
        member_id: {type: string, description: The pool member that got the request.}
        input_tokens: {type: integer, description: "The usage in a model's response, if the node has read it."}
        output_tokens: {type: integer}
    Result:
      type: object
      description: The target's final response. Present once the job has finished.
      required: [response_status, content_type, body, body_truncated]
      properties:
        response_status: {type: integer, description: "The HTTP status, or 0 if there was no response."}
        content_type: {type: string}
        body: {type: string, description: "The body, or its start if `body_truncated` is set."}
        body_encoding: {$ref: "#/components/schemas/BodyEncoding"}
        body_truncated:
          type: boolean
          description: >-
            `body` is only the start of the response. That happens beyond the size limits, and to a job that was restored from its copy, has ended
            with the result of its duplicate, was streamed by another node, was relayed while the disk was short of room, or has failed with
            `result_lost`.
        headers:
          $ref: "#/components/schemas/Headers"
          description: >-
            The response's headers, without `Set-Cookie` and hop-by-hop headers. If they exceed 8 KiB together, the node drops the largest.
        decoded_body: {type: string, description: "The decompressed body, up to 1 MiB. Present only if the body is compressed text."}
        decoded_truncated: {type: boolean, description: "`decoded_body` is only the start of the text."}
    KeyResult:
      type: object
      required: [job_id, status]
      properties:
        job_id: {$ref: "#/components/schemas/JobID"}
        status: {$ref: "#/components/schemas/JobStatus"}
        response_status: {type: integer}
        content_type: {type: string}
        body: {type: string}
        body_encoding: {$ref: "#/components/schemas/BodyEncoding"}
        body_truncated: {type: boolean}
        reason: {type: string, description: Why the job failed.}
        recorded_at: {type: integer, format: int64, description: When the job finished.}
        source: {type: string, description: The program that recorded the result.}
        user: {type: string, description: The SHA-256 of the user ID.}
