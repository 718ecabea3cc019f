# Routes that relay the target's response.
paths:
  /proxy:
    post:
      operationId: proxyRequest
      tags: [proxy]
      summary: Send a request now and wait for the response
      description: |-
        The node relays the target's status, headers and body, and adds `X-Aquifer-Target-Response`. If the target is overloaded, the job joins the
        queue, and the response is the job's event stream. A job with a delay, an order key, `group` or `after` gets 400.

        If no headers arrive in time, the node cancels the direct attempt and queues the job. But a POST or PATCH that was already sent continues,
        and is not retried if no response comes. A repeat of an idempotency key gets 422 unless it has the same secret headers, parameters and
        cookies as the first request.

        The node drops response headers that command a proxy, such as `Fly-Replay`, `X-Accel-Redirect` and `X-Sendfile`, and adds
        `Content-Security-Policy: sandbox`.

        Between regions, nodes set the field `direct_only`, with which a failed direct attempt gets 503 and does not join the queue. With
        `AQUIFER_PEER_SECRET`, only nodes may set it. See docs/guides/results.md#wait-for-a-response.
      parameters:
        - {$ref: "#/components/parameters/IdempotencyKey"}
        - {$ref: "#/components/parameters/Durability"}
        - {$ref: "#/components/parameters/MaxRetries"}
        - {$ref: "#/components/parameters/WebhookMaxRetries"}
        - {$ref: "#/components/parameters/Priority"}
        - {$ref: "#/components/parameters/AccountQueue"}
      requestBody: {$ref: "#/components/requestBodies/Submission"}
      responses:
        "200":
          description: The target's response, the job's event stream, or a receipt with `result` if the key belongs to a finished job.
          headers: &relayed
            X-Aquifer-Target-Response: {description: Present if the response is the target's., schema: {type: boolean}}
            X-Aquifer-Served-By-Region: {description: Present if another region served the request., schema: {type: string}}
          content:
            application/json:
              schema:
                anyOf:
                  - {$ref: "#/components/schemas/Receipt"}
                  - {$ref: "#/components/schemas/TargetJSON"}
            text/event-stream:
              schema: {$ref: "#/components/schemas/EventStream"}
            "*/*": &bytes
              schema: {type: string, format: binary}
        default:
          description: The target's response, or an error as for `POST /jobs`.
          headers: *relayed
          content:
            application/json:
              schema:
                anyOf:
                  - {$ref: "#/components/schemas/Error"}
                  - {$ref: "#/components/schemas/TargetJSON"}
            "*/*": *bytes
  /via/{name}/{path}:
    summary: Send a request through a named route
    description: >-
      The node sends a request of any method to the route's base URL, at the target's pace. The query, the body and the headers, including
      `Authorization`, go to the target. The usual client is the target's own SDK, with `/via/{name}` as its base URL. A `GET` may be a WebSocket
      handshake. After the target's 101, the connection carries the target's socket. A repeat of an idempotency key gets 422 unless it has the same
      secret headers, parameters and cookies as the first request.
    parameters:
      - {name: name, in: path, required: true, description: A key under `routes` in the YAML file., schema: {type: string}}
      - name: path
        in: path
        required: true
        description: The path below the route's base URL. Slashes must not be escaped.
        schema: {type: string}
      - {name: X-Aqueduct-Session-ID, in: header, description: Calls with one value prefer the same backend of a pool., schema: {type: string}}
      - {$ref: "#/components/parameters/Priority"}
      - {name: X-Aqueduct-User-ID, in: header, description: The user. The default is derived from the API key., schema: {type: string}}
      - {name: Prefer, in: header, description: The value `respond-async` returns 202 at once., schema: {type: string}}
      - {$ref: "#/components/parameters/OrderKey"}
      - {$ref: "#/components/parameters/IdempotencyKey"}
      - {$ref: "#/components/parameters/Durability"}
    get:
      operationId: getVia
      tags: [proxy]
      summary: Send a GET request through a named route
      security: &viaSecurity
        - headerToken: [api]
      responses: &viaResponses
        "202":
          description: "With `Prefer: respond-async`, the node has stored the job. Otherwise the response is the target's."
          headers:
            Location: {description: The path of the job., schema: {type: string}}
          content:
            application/json:
              schema:
                anyOf:
                  - {$ref: "#/components/schemas/Receipt"}
                  - {$ref: "#/components/schemas/TargetJSON"}
            "*/*": *bytes
        2XX:
          description: The target's response.
          headers:
            X-Aqueduct-Job-Id: {schema: {$ref: "#/components/schemas/JobID"}}
            X-Aqueduct-Backend: {description: "The name of the backend that has responded, if the route has a pool.", schema: {type: string}}
            X-Aquifer-Cluster-Carrier:
              description: >-
                In a cluster, the node that reads the stream from the backend. The job of such a call keeps only the first events, unless
                the call has an `Idempotency-Key`.
              schema: {type: string}
            Idempotent-Replayed: {description: Present if the response is stored from an earlier request., schema: {type: boolean}}
          content:
            "*/*": *bytes
        default:
          description: The target's response, or the node's error in the form that SDKs expect.
          content:
            application/json:
              schema:
                anyOf:
                  - {$ref: "#/components/schemas/SDKError"}
                  - {$ref: "#/components/schemas/TargetJSON"}
            "*/*": *bytes
    post:
      operationId: postVia
      tags: [proxy]
      summary: Send a POST request through a named route
      security: *viaSecurity
      requestBody: &viaBody
        content:
          application/json:
            schema: {$ref: "#/components/schemas/TargetJSON"}
          "*/*": *bytes
      responses: *viaResponses
    put:
      operationId: putVia
      tags: [proxy]
      summary: Send a PUT request through a named route
      security: *viaSecurity
      requestBody: *viaBody
      responses: *viaResponses
    patch:
      operationId: patchVia
      tags: [proxy]
      summary: Send a PATCH request through a named route
      security: *viaSecurity
      requestBody: *viaBody
      responses: *viaResponses
    delete:
      operationId: deleteVia
      tags: [proxy]
      summary: Send a DELETE request through a named route
      security: *viaSecurity
      responses: *viaResponses
components:
  schemas:
    TargetJSON:
      description: Any JSON value. The target's API defines the form.
    SDKError:
      type: object
      required: [type, error]
      properties:
        type: {type: string, enum: [error]}
        error:
          type: object
          required: [type, message]
          properties:
            type: {type: string}
            code: {type: string, description: The limit or the error class.}
            message: {type: string}
            maybe_executed: {type: boolean, description: The target may have executed the request.}
