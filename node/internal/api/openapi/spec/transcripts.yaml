# Writing, reading and deleting the transcripts of WebSocket sessions. protocols.yaml has the handshake.
paths:
  /websocket/messages:
    post:
      operationId: appendWebSocketMessage
      tags: [protocols]
      summary: Write a message into a session, or a list of messages into any sessions
      description: |-
        The node starts the session if need be. Clients get an event whose ID is `append:` and `message_id`. After a 429, a 503 or a timeout, send
        the same request again. A 429 means that the session's node is out of memory or disk space, and a 413 that the body exceeds
        `AQUIFER_WS_MAX_MESSAGE_BYTES`.

        A request without a query has a list, whose messages name their sessions. It gets 200 with a result for each, even if some fail. One
        session's messages are recorded in order, and those that the node has not begun after 15 s get 503.
      parameters:
        - {name: session_id, in: query, description: "The session's ID, or its name at a site. Required for a single message.", schema: {type: string}}
        - {$ref: "#/components/parameters/SessionUser"}
        - {$ref: "#/components/parameters/SessionRoute"}
        - {$ref: "#/components/parameters/SessionHost"}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              anyOf:
                - {$ref: "#/components/schemas/SessionMessage"}
                - {$ref: "#/components/schemas/SessionMessageList"}
            example: {message_id: export-7, payload: {text: The export is ready.}}
      responses:
        "200":
          description: The session already has a message with this ID. For a list, the results of its messages.
          content:
            application/json:
              schema:
                oneOf:
                  - {$ref: "#/components/schemas/Appended"}
                  - {$ref: "#/components/schemas/AppendResults"}
        "201":
          description: The message is recorded.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Appended"}
        "400": {$ref: "#/components/responses/Invalid"}
        "404": {$ref: "#/components/responses/NotFound"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
  /websocket/sessions:
    get:
      operationId: listWebSocketSessions
      tags: [protocols]
      summary: List the WebSocket sessions that have a transcript
      description: The list has no useful order. The scope `fleet` needs a user. With Valkey, a session can appear twice.
      security: &admin
        - bearerToken: [admin]
        - headerToken: [admin]
      parameters:
        - {name: user_id, in: query, description: Only this user's sessions., schema: {type: string}}
        - {name: host, in: query, description: Only the user's sessions at this site., schema: {type: string}}
        - {$ref: "#/components/parameters/SessionScope"}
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
    delete:
      operationId: deleteWebSocketSessions
      tags: [protocols]
      summary: Delete the transcripts of all of a user's sessions
      description: >-
        A 503 names the nodes that may still have some. Repeat the request then. A 409 asks for `host`, because a route has the user's ID at
        several. A user's sessions are those of the user's token, and those at a route's `session_path`.
      security: *admin
      parameters:
        - {name: user_id, in: query, required: true, schema: {type: string}}
        - {name: host, in: query, description: Only the user's sessions at this site., schema: {type: string}}
        - {$ref: "#/components/parameters/SessionScope"}
      responses:
        "200":
          description: What was deleted, and what the deletion could not cover.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/SessionDeletion"}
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
        - {$ref: "#/components/parameters/SessionUser"}
        - {$ref: "#/components/parameters/SessionRoute"}
        - {$ref: "#/components/parameters/SessionHost"}
        - {name: key, in: query, description: The session's key in the list., schema: {type: string}}
        - {$ref: "#/components/parameters/SessionScope"}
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
      description: >-
        Exactly one of `session_id` and `key` is required. After a 503, a member may still have the transcript. The deletion includes the commands
        that still wait and the holder's copy, but not backups. A holder that is stopped keeps its copy until it starts again.
      security: *admin
      parameters:
        - {name: session_id, in: query, schema: {type: string}}
        - {$ref: "#/components/parameters/SessionUser"}
        - {$ref: "#/components/parameters/SessionRoute"}
        - {$ref: "#/components/parameters/SessionHost"}
        - {name: key, in: query, description: The session's key in the list., schema: {type: string}}
        - {$ref: "#/components/parameters/SessionScope"}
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
  parameters:
    SessionUser: {name: user_id, in: query, description: The user whose session it is. A user token implies its own., schema: {type: string}}
    SessionRoute: {name: route, in: query, description: The route of a session at a site's `session_path`. It needs a user., schema: {type: string}}
    SessionHost: {name: host, in: query, description: "The site's host. Required if the user has a session of that name at several.", schema: {type: string}}
    SessionScope:
      name: scope
      in: query
      description: The nodes to cover. `cluster` means `region`. The default is `region` for a list, and otherwise `fleet`.
      schema: {type: string, enum: [node, region, fleet, cluster]}
  schemas:
    SessionMessage:
      type: object
      required: [message_id, payload]
      properties:
        message_id:
          type: string
          minLength: 1
          description: >-
            Unique in the session, in at most 249 bytes. While the message is in the transcript, a repeat adds nothing, even with another payload.
        payload: {description: 'Any JSON value. A page gets `{"$text":"…"}` as that text, and `{"$binary":"…"}` as the bytes of that base64.'}
    SessionMessageList:
      type: object
      required: [messages]
      properties:
        messages: {type: array, minItems: 1, maxItems: 1000, items: {$ref: "#/components/schemas/ListedMessage"}}
    ListedMessage:
      type: object
      required: [session_id, message_id, payload]
      properties:
        session_id: {type: string, minLength: 1, description: "The session's ID, or its name at a site."}
        user_id: {type: string, minLength: 1, description: Selects the session of a user. A user token implies its own.}
        route: {type: string, description: Selects the session of a site.}
        host: {type: string, description: "The site's host, if its route serves several."}
        message_id: {type: string, minLength: 1, description: Unique in the session.}
        payload: {description: "Any JSON value, as in a single message."}
    AppendResults:
      type: object
      required: [results]
      properties:
        results:
          type: array
          description: One for each message, in order. After a 429 or a 503, the later messages of that session get 503.
          items: {$ref: "#/components/schemas/AppendResult"}
    AppendResult:
      type: object
      required: [http_status, response]
      properties:
        http_status: {type: integer, description: The status that a single append of the message gets.}
        retry_after_seconds: {type: integer, description: Present if the message may be sent again.}
        response:
          description: A receipt for the statuses 200 and 201, and otherwise an error.
          anyOf:
            - {$ref: "#/components/schemas/Appended"}
            - {$ref: "#/components/schemas/Error"}
    Appended:
      type: object
      required: [stream_id]
      properties:
        stream_id: {type: string, description: The message's cursor.}
        duplicate: {type: boolean}
    SessionDeletion:
      type: object
      required: [deleted]
      properties:
        deleted: {type: integer}
        unattributed: {type: integer, description: The remaining sessions whose user is unknown.}
        pending_jobs: {type: integer, description: The user's unfinished jobs that will still write to a session.}
        other_regions: {type: array, items: {type: string}, description: The regions that the scope has left out.}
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
        session_id: {type: string, description: "Absent if no handshake has recorded it. At a site's `session_path`, it is the session's name."}
        user_id: {type: string, description: Absent if the user is unknown.}
        route: {type: string}
        host: {type: string}
        region: {type: string}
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
        number: {type: integer, description: "Counts the records from 1, including trimmed ones. Unlike a cursor, it never jumps."}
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
        previous: {type: string, description: "In `end`, the `after` of the previous page, if the request has a `limit` and there is one."}
        last: {type: string, description: "In `end`, the `after` of the last page, if `more` is true."}
        error: {type: string, description: "In `error`, why the export stopped."}
