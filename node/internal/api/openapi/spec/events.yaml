# The event stream of a job. OpenAPI 3.1 cannot describe server-sent events, so x-events maps each event name to its data.
paths:
  /jobs/{id}/stream:
    get:
      operationId: streamJob
      tags: [jobs]
      summary: Stream a job's events
      description: >-
        Event IDs grow, may skip numbers, and survive a restart. `Last-Event-ID: 0` asks for all events. An idle stream gets the comment `:
        keepalive` every 15 s. The node disconnects a client that takes more than 10 s to read 64 KiB.
      parameters:
        - {$ref: "#/components/parameters/JobID"}
        - name: observe
          in: query
          description: >-
            Leaves the job's webhook alone. Otherwise the node skips it if this stream delivers the result. An admin token always observes. Without
            it, the node still sends the webhook if it cannot write the result to the stream within 2 s, or if the job is cancelled or reaches its
            deadline in the queue.
          schema: {type: boolean}
        - {name: Last-Event-ID, in: header, description: Resumes the stream after this event., schema: {type: string}}
      responses:
        "200":
          description: Server-sent events. The final event is `completed` or `failed`.
          headers:
            X-Aqueduct-Observe: {description: "`true` if the stream only observes.", schema: {type: string}}
          content:
            text/event-stream:
              schema: {$ref: "#/components/schemas/EventStream"}
        "204": {description: The client already has the final event.}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Error"}
  /jobs/{id}/response:
    get:
      operationId: getJobResponse
      tags: [jobs]
      summary: Read the target's response as it arrives
      description: |-
        The response of a route call requires the call's API key header and other credentials, or an admin token. If `Authorization` must carry the
        node's token, send the call's own value in `X-Aqueduct-Api-Key`.

        The request waits if the response has not begun. A response that is larger than a stored result stays in a temporary file, which a restart
        deletes.

        A 403 means that the request lacks a credential of the original call. A 409 means that the job has been retried since `attempt`, or was
        submitted without `stream_response`. A 410 means that the node no longer has those bytes, and a 416 that the body is shorter than `offset`.
        After a 503, or a 502 with `Retry-After`, ask again. The node drops the same headers as at `/proxy`.
      parameters:
        - {$ref: "#/components/parameters/JobID"}
        - {name: offset, in: query, description: The first byte of the decoded body to send., schema: {type: integer, format: int64, minimum: 0}}
        - {name: attempt, in: query, description: The attempt to which the bytes before the offset belong., schema: {type: integer, minimum: 0}}
      responses:
        "200":
          description: The decoded body, with the target's content type. The connection is aborted if the body breaks off.
          headers:
            X-Aqueduct-Upstream-Status: {description: The target's status., schema: {type: integer}}
            X-Aqueduct-Attempt: {description: The attempt that got the response., schema: {type: integer}}
          content:
            "*/*":
              schema: {type: string, format: binary}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Error"}
components:
  schemas:
    EventStream:
      type: string
      description: >-
        Server-sent events with JSON data. The schema of the data depends on the event. A stream lasts at most an hour, and then ends with
        `closing`.
      x-events:
        proxy_fallback: ProxyFallbackEvent
        rerouted: ReroutedEvent
        queued: QueuedEvent
        position: PositionEvent
        dispatching: DispatchingEvent
        retrying: RetryingEvent
        completed: CompletedEvent
        failed: FailedEvent
        gap: GapEvent
        closing: ClosingEvent
    ProxyFallbackEvent:
      type: object
      description: A proxied request has fallen back to the queue. Its ID is 0.
      required: [job_id, reason]
      properties:
        job_id: {$ref: "#/components/schemas/JobID"}
        reason: {type: string, description: See docs/reference/api.md#fallback-reasons.}
        upstream_status: {type: integer}
    ReroutedEvent:
      type: object
      description: Another region has taken a proxied request.
      required: [region]
      properties:
        region: {type: string}
    QueuedEvent:
      type: object
      description: The node has accepted the job. Its ID is 1.
      required: [job_id, status]
      properties:
        job_id: {$ref: "#/components/schemas/JobID"}
        status: {$ref: "#/components/schemas/JobStatus"}
    PositionEvent:
      type: object
      description: The job is waiting in its queue. The node sends it every 2 s, without a new ID.
      required: [job_id, position]
      properties:
        job_id: {$ref: "#/components/schemas/JobID"}
        position: {type: integer}
        eta_ms: {type: integer, format: int64}
    DispatchingEvent:
      type: object
      description: An attempt starts. Its ID is twice the attempt's number. The same event may arrive twice.
      required: [job_id, attempt]
      properties:
        job_id: {$ref: "#/components/schemas/JobID"}
        attempt: {type: integer}
    RetryingEvent:
      type: object
      description: An attempt has failed. The next attempt is due at `retry_at`. Its ID is twice the attempt's number, plus 1.
      required: [job_id, attempt, max_retries, reason, response_status, retry_at]
      properties:
        job_id: {$ref: "#/components/schemas/JobID"}
        attempt: {type: integer}
        max_retries: {type: integer}
        reason: {type: string}
        response_status: {type: integer}
        retry_at: {type: integer, format: int64}
    CompletedEvent:
      type: object
      description: The job has completed.
      required: [job_id, response_status, body]
      properties:
        job_id: {$ref: "#/components/schemas/JobID"}
        response_status: {type: integer}
        response_headers: {$ref: "#/components/schemas/Headers"}
        body: {type: string}
        body_encoding: {$ref: "#/components/schemas/BodyEncoding"}
        body_truncated: {type: boolean}
    FailedEvent:
      type: object
      description: The job has failed. Only `job_id` and `reason` are present if the node ended the job, for example at its deadline.
      required: [job_id, reason]
      properties:
        job_id: {$ref: "#/components/schemas/JobID"}
        reason: {type: string}
        attempts: {type: integer}
        response_status: {type: integer}
        response_headers: {$ref: "#/components/schemas/Headers"}
        body: {type: string}
        body_encoding: {$ref: "#/components/schemas/BodyEncoding"}
        body_truncated: {type: boolean}
    GapEvent:
      type: object
      description: Events are missing. The stream continues with the event whose ID is `oldest`.
      required: [oldest, reason]
      properties:
        oldest: {type: integer}
        reason: {type: string, description: See docs/reference/api.md#gap-reasons.}
    ClosingEvent:
      type: object
      description: The stream ends before the job has finished. Reconnect with `Last-Event-ID`.
      required: [reason]
      properties:
        reason: {type: string, description: See docs/reference/api.md#closing-reasons.}
