# The operator's view of batches. Clients create them under a route, with OpenAI's API. submit.yaml has the unrelated POST /jobs/batch.
paths:
  /batches:
    get:
      operationId: listBatches
      tags: [batches]
      summary: List the batches of the whole cluster, newest first
      security: &admin
        - bearerToken: [admin]
        - headerToken: [admin]
      parameters:
        - {name: user_id, in: query, schema: {type: string}}
        - {name: route, in: query, schema: {type: string}}
        - {name: status, in: query, schema: {$ref: "#/components/schemas/FileBatchStatus"}}
        - {name: after, in: query, description: The `last_id` of the previous page., schema: {type: string}}
        - {name: limit, in: query, description: The size of a page., schema: {type: integer, minimum: 1, maximum: 100, default: 20}}
      responses:
        "200":
          description: One page of batches.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/FileBatchPage"}
        "400": {$ref: "#/components/responses/Invalid"}
        default: {$ref: "#/components/responses/Error"}
  /batches/{id}:
    parameters: &id
      - {name: id, in: path, required: true, description: The batch's ID., schema: {type: string}}
    get:
      operationId: getBatch
      tags: [batches]
      summary: Get a batch
      security: *admin
      responses:
        "200": &batch
          description: The batch.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/FileBatch"}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: deleteBatch
      tags: [batches]
      summary: Delete a batch that has ended, with its results
      security: *admin
      responses:
        "200":
          description: The batch is deleted.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/FileBatchDeletion"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": &conflict
          description: The batch's status does not allow the request.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        default: {$ref: "#/components/responses/Error"}
  /batches/{id}/cancel:
    parameters: *id
    post:
      operationId: cancelBatch
      tags: [batches]
      summary: Cancel a batch
      description: The batch is `cancelling` until its lines in flight have finished. It keeps its results.
      security: *admin
      responses:
        "200": *batch
        "404": {$ref: "#/components/responses/NotFound"}
        "409": *conflict
        default: {$ref: "#/components/responses/Error"}
  /batches/{id}/results:
    parameters: *id
    get:
      operationId: getBatchResults
      tags: [batches]
      summary: Download the results of a batch as JSON lines
      security: *admin
      responses:
        "200":
          description: One result for each finished line, in input order. The node aborts the connection if it cannot send them all.
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/FileBatchResult"}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Error"}
  /files:
    get:
      operationId: listFiles
      tags: [batches]
      summary: List the input and result files of the whole cluster, newest first
      security: *admin
      parameters:
        - {name: user_id, in: query, schema: {type: string}}
        - {name: route, in: query, schema: {type: string}}
        - {name: after, in: query, description: The `last_id` of the previous page., schema: {type: string}}
        - {name: limit, in: query, description: The size of a page., schema: {type: integer, minimum: 1, maximum: 10000, default: 10000}}
      responses:
        "200":
          description: One page of files.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/FilePage"}
        "400": {$ref: "#/components/responses/Invalid"}
        default: {$ref: "#/components/responses/Error"}
  /files/{id}:
    parameters:
      - {name: id, in: path, required: true, description: The file's ID., schema: {type: string}}
    delete:
      operationId: deleteFile
      tags: [batches]
      summary: Delete a file
      description: A running batch keeps the content of its input file until it ends.
      security: *admin
      responses:
        "200":
          description: The file is deleted.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/FileDeletion"}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Error"}
components:
  schemas:
    FileBatchStatus: {type: string, enum: [in_progress, cancelling, completed, cancelled, expired, failed]}
    FileBatchPage:
      type: object
      required: [object, data, first_id, last_id, has_more]
      properties:
        object: {type: string, enum: [list]}
        data: {type: array, items: {$ref: "#/components/schemas/FileBatch"}}
        first_id: &optionalID {type: [string, "null"]}
        last_id: *optionalID
        has_more: {type: boolean}
        incomplete: {type: string, description: Names the nodes whose batches are missing because they do not respond.}
    FileBatch:
      type: object
      description: OpenAI's batch object. Its times are Unix seconds.
      required: [id, object, endpoint, input_file_id, completion_window, status, created_at, expires_at, request_counts, usage, aquifer]
      properties:
        id: {type: string}
        object: {type: string, enum: [batch]}
        endpoint: {type: string}
        model: {type: string, description: The model of the first line.}
        input_file_id: {type: string}
        completion_window: {type: string}
        status: {$ref: "#/components/schemas/FileBatchStatus"}
        errors:
          type: [object, "null"]
          description: Why the input file of a `failed` batch is invalid.
          properties:
            object: {type: string, enum: [list]}
            data:
              type: array
              items:
                type: object
                required: [code, message]
                properties:
                  code: {type: string}
                  line: {type: integer, description: Counted from 1.}
                  message: {type: string}
                  param: {type: string}
        output_file_id: *optionalID
        error_file_id: *optionalID
        created_at: {type: integer, format: int64}
        expires_at: {type: integer, format: int64, description: The end of the completion window.}
        in_progress_at: &optionalTime {type: [integer, "null"], format: int64}
        finalizing_at: *optionalTime
        completed_at: *optionalTime
        failed_at: *optionalTime
        expired_at: *optionalTime
        cancelling_at: *optionalTime
        cancelled_at: *optionalTime
        request_counts:
          type: object
          required: [total, completed, failed]
          properties:
            total: {type: integer}
            completed: {type: integer, description: The lines that got a 2xx response.}
            failed: {type: integer, description: "`GET /jobs?key_prefix=BATCH_ID/&unsuccessful=true` lists their jobs."}
        usage:
          type: object
          required: [input_tokens, output_tokens, total_tokens]
          properties:
            input_tokens: {type: integer, format: int64}
            output_tokens: {type: integer, format: int64}
            total_tokens: {type: integer, format: int64}
            input_tokens_details: {type: object, required: [cached_tokens], properties: {cached_tokens: {type: integer, format: int64}}}
            output_tokens_details: {type: object, required: [reasoning_tokens], properties: {reasoning_tokens: {type: integer, format: int64}}}
        metadata: {type: [object, "null"], additionalProperties: {type: string}}
        aquifer:
          type: object
          required: [route, user_id]
          properties:
            route: {type: string}
            user_id: {type: string}
            limit: {type: string, description: "The limit that delays the waiting lines, as in a Bottleneck."}
            rps: {type: number, format: double, description: The rate that the limit allows.}
            drain_ms: {type: integer, format: int64, description: "The time until the API key's last queued line starts."}
            waiting: {type: string, description: Why a running batch makes no progress.}
            failed_responses: {type: integer, description: The completed lines whose 2xx response reports an error or holds no result.}
            last_error: {type: string, description: Describes the line that failed last.}
            same_errors: {type: integer, description: The lines in a row that failed like the last one.}
    FileBatchResult:
      type: object
      description: The result of one line. Either `response` or `error` is null.
      required: [id, custom_id, response, error]
      properties:
        id: {type: string}
        custom_id: {type: string}
        response:
          type: [object, "null"]
          required: [status_code, request_id, body]
          properties:
            status_code: {type: integer}
            request_id: {type: string}
            body: {description: "The target's JSON, or any other body as a string."}
        error:
          type: [object, "null"]
          required: [code, message]
          properties:
            code: {type: string, description: An unfinished line of a batch that was cancelled or has expired gets `batch_cancelled` or `batch_expired`.}
            message: {type: string}
    FileBatchDeletion:
      type: object
      required: [id, object, deleted]
      properties:
        id: {type: string}
        object: {type: string, enum: [batch]}
        deleted: {type: boolean}
    FilePage:
      type: object
      required: [object, data, first_id, last_id, has_more]
      properties:
        object: {type: string, enum: [list]}
        data: {type: array, items: {$ref: "#/components/schemas/File"}}
        first_id: *optionalID
        last_id: *optionalID
        has_more: {type: boolean}
        incomplete: {type: string, description: Names the nodes whose files are missing because they do not respond.}
    File:
      type: object
      description: OpenAI's file object. Its times are Unix seconds.
      required: [id, object, bytes, created_at, expires_at, filename, purpose, status, aquifer]
      properties:
        id: {type: string}
        object: {type: string, enum: [file]}
        bytes: {type: integer, format: int64}
        created_at: {type: integer, format: int64}
        expires_at: {type: integer, format: int64}
        filename: {type: string}
        purpose: {type: string, enum: [batch, batch_output]}
        status: {type: string, enum: [processed]}
        aquifer:
          type: object
          required: [route, user_id]
          properties:
            route: {type: string}
            user_id: {type: string}
    FileDeletion:
      type: object
      required: [id, object, deleted]
      properties:
        id: {type: string}
        object: {type: string, enum: [file]}
        deleted: {type: boolean}
