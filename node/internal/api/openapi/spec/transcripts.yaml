# Reading and deleting the transcripts of WebSocket sessions. protocols.yaml has the handshake.
paths:
  /websocket/sessions:
    get:
      operationId: listWebSocketSessions
      tags: [protocols]
      summary: List the WebSocket sessions that have a transcript
      description: The list covers the whole cluster, in no useful order. With Valkey, a session can appear twice.
      security: &admin
        - bearerToken: [admin]
        - headerToken: [admin]
      parameters:
        - name: limit
          in: query
          description: A page exceeds it slightly where the store cannot split a group of sessions.
          schema: {type: integer, minimum: 1, maximum: 200, default: 50}
        - {$ref: "#/components/parameters/Cursor"}
      responses:
        "200":
          description: One page of sessions. An empty page may still have a cursor.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/SessionPage"}
        "400": {$ref: "#/components/responses/Invalid"}
        "404": {$ref: "#/components/responses/NotFound"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
  /websocket/transcript:
    get:
      operationId: exportWebSocketTranscript
      tags: [protocols]
      summary: Export a session's transcript as JSON lines
      description: Exactly one of `session_id` and `key` is required. A cursor beyond the newest record gets 409.
      security: *admin
      parameters:
        - {name: session_id, in: query, schema: {type: string}}
        - {name: key, in: query, description: The session's key in the list., schema: {type: string}}
        - {name: after, in: query, description: The cursor to continue from. A cursor of a lost epoch gets 404., schema: {type: string, default: 0-0}}
        - {name: limit, in: query, description: "The most records. With a limit, the response also ends after 4 MiB of payloads.", schema: {type: integer, minimum: 1}}
      responses:
        "200":
          description: One object on each line. The response was cut unless the last line has the kind `end`.
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/TranscriptLine"}
        "400": {$ref: "#/components/responses/Invalid"}
        "404": {$ref: "#/components/responses/NotFound"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: deleteWebSocketTranscript
      tags: [protocols]
      summary: Delete a session's transcript
      description: Exactly one of `session_id` and `key` is required. After a 503, a member may still have the transcript.
      security: *admin
      parameters:
        - {name: session_id, in: query, schema: {type: string}}
        - {name: key, in: query, description: The session's key in the list., schema: {type: string}}
      responses:
        "200":
          description: The transcript is deleted. A connected session continues in a new one.
          content:
            application/json:
              schema:
                type: object
                required: [key]
                properties:
                  key: {type: string, description: The hexadecimal SHA-256 of the session ID.}
        "400": {$ref: "#/components/responses/Invalid"}
        "404": {$ref: "#/components/responses/NotFound"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
components:
  schemas:
    SessionPage:
      type: object
      required: [sessions]
      properties:
        sessions: {type: array, items: {$ref: "#/components/schemas/Session"}}
        next_cursor: {type: string, description: Absent on the last page.}
        unreachable: {type: array, items: {type: string}, description: The members whose sessions the page lacks.}
    Session:
      type: object
      required: [key, epoch, records, trimmed, updated_at, expires_at]
      properties:
        key: {type: string, description: The hexadecimal SHA-256 of the session ID.}
        session_id: {type: string, description: Absent if no handshake has recorded it.}
        node: {type: string, description: The cluster member whose disk holds the transcript.}
        epoch: {type: string}
        records: {type: integer, description: The number of retained records.}
        trimmed: {type: integer, description: The number of earlier records that were dropped.}
        updated_at: {type: integer, description: "`expires_at` less the current retention time."}
        expires_at: {type: integer, description: Unix milliseconds.}
    TranscriptLine:
      type: object
      description: The `start` line also has the fields of a Session.
      required: [kind]
      properties:
        kind: {type: string, enum: [start, trimmed, record, end, error]}
        cursor: {type: string, description: "The position of a `record`, or in `end` the next `after`."}
        recorded_at: {type: integer, description: Unix milliseconds.}
        direction: {type: string, description: "`client` or `backend`."}
        type: {type: string, description: The record's type. Later releases may add types.}
        message_id: {type: string}
        caused_by: {type: string}
        generation: {type: integer}
        payload: {description: Any JSON value.}
        payload_base64: {type: string, description: Replaces a payload that is not JSON in UTF-8.}
        missing: {type: integer, description: "In `trimmed`, the number of records that are missing at this position."}
        more: {type: boolean, description: "In `end`, whether `limit` has left out records."}
        error: {type: string, description: "In `error`, why the export stopped."}
