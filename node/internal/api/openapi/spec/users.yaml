# The users of the named routes.
paths:
  /users:
    get:
      operationId: listUsers
      tags: [proxy]
      summary: List each user's calls, tokens and limits on each route
      description: Covers the whole cluster. Without `user_id`, an admin token is required. A user token sees only its own user.
      parameters:
        - {name: user_id, in: query, schema: {type: string}, description: Only this user.}
        - {name: route, in: query, schema: {type: string}, description: Only this route.}
        - {name: scope, in: query, schema: {type: string, enum: [node, region, fleet]}, description: Whose unfinished calls count. The default is `region`.}
      responses:
        "200":
          description: The users that have unfinished calls, usage today or limits of their own, ordered by user and route.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/UserList"}
        "400": {$ref: "#/components/responses/Invalid"}
        default: {$ref: "#/components/responses/Error"}
  /users/timeline:
    get:
      operationId: getUserTimeline
      tags: [proxy]
      summary: List one user's jobs, calls and sessions in the fleet, with usage and limits
      description: >-
        The user's own token also works. It reads at most 200 of the user's sessions. The limits and the running calls are the
        current ones, whatever `before` says.
      security: [{bearerToken: [admin]}, {headerToken: [admin]}]
      parameters:
        - {name: user_id, in: query, schema: {type: string, minLength: 1}, description: Required without a user token.}
        - {name: before, in: query, schema: {type: integer, format: int64, minimum: 100000000000}, description: "Only earlier entries, in Unix milliseconds. The first page also has the sessions that began earlier and have later messages."}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 200, default: 50}, description: The most jobs and calls on the page.}
        - {name: cursor, in: query, schema: {type: string}, description: The `next_cursor` of the previous page.}
      responses:
        "200":
          description: One page, newest first.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/UserTimeline"}
        "400": {$ref: "#/components/responses/Invalid"}
        default: {$ref: "#/components/responses/Error"}
  /users/{id}:
    delete:
      operationId: deleteUser
      tags: [proxy]
      summary: Delete a user from the whole fleet
      description: |-
        Cancels the user's jobs and batches, drops the user's webhooks, and deletes the user's jobs, idempotency keys, files, batches and sessions.
        The usage stays under the name `(deleted)`, and jobs with the `idempotency_scope` `shared` stay too. A repeat is harmless, and the deletion
        continues if the client leaves. After a 409 or a 503, nothing was removed. A user token may not call it.

        The user's daily limit starts again, and other users' jobs stop writing to the user's sessions. The traffic report and the metrics keep the
        ID until they expire or the node restarts. Later requests, and the later messages of an open socket, are recorded as usual.
      parameters:
        - {name: id, in: path, required: true, schema: {type: string, minLength: 1}, description: The user's ID.}
        - name: host
          in: query
          schema: {type: string, minLength: 1}
          description: >-
            Required if the user's ID has sessions at several hosts of a route. The sessions at other hosts stay, and so do the jobs that write to them.
            Everything that names no host is deleted.
      responses:
        "200":
          description: What the nodes have removed. If `may_still_run` is set, the deletion has not finished.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/UserDeletion"}
        "400": {$ref: "#/components/responses/Invalid"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
components:
  schemas:
    UserDeletion:
      type: object
      required: [user_id, removed]
      properties:
        user_id: {type: string}
        removed:
          type: object
          required: [jobs, cancelled_jobs, webhooks, idempotency_keys, batches, files, sessions, usage_rows]
          properties:
            jobs: {type: integer, description: Includes calls and the lines of batches. Each node counts its own copy of a job.}
            cancelled_jobs: {type: integer, description: Those of the jobs that were unfinished.}
            webhooks: {type: integer, description: "The webhooks that were pending, or belonged to unfinished jobs."}
            idempotency_keys: {type: integer, description: The idempotency keys that had outlasted their jobs.}
            batches: {type: integer}
            files: {type: integer, description: Input files. The result files go with their batches.}
            sessions: {type: integer}
            usage_rows: {type: integer, description: The rows that have lost the user's name. Each node counts its own copies.}
        skipped_nodes:
          type: array
          description: The nodes and regions at which the deletion has not finished.
          items:
            type: object
            required: [node_id, error]
            properties:
              node_id: {type: string, description: "A node's ID, or the word `region` and its name."}
              error: {type: string}
              away: {type: boolean, description: "The node has left its cluster, or the region is silent."}
              stopped: {type: boolean, description: It is known not to run.}
        operation_id: {type: string, description: "Present if the deletion is stored for absent nodes. If nodes were skipped without it, repeat the request later."}
        may_still_run: {type: boolean, description: "Present if nodes were skipped, unless all of them are stopped and the deletion is stored."}
    UserTimeline:
      type: object
      required: [user_id, entries, usage, routes, missing]
      properties:
        user_id: {type: string}
        entries:
          type: array
          items:
            type: object
            required: [at]
            properties:
              at: {type: integer, format: int64, description: "When the job was accepted or the session last active, in Unix milliseconds."}
              job: {$ref: "#/components/schemas/Job"}
              session: {$ref: "#/components/schemas/Session"}
        usage: {type: array, items: {$ref: "#/components/schemas/UsageRow"}, description: The seven days up to the page's start.}
        routes: {type: array, items: {$ref: "#/components/schemas/RouteUser"}, description: The current limits and unfinished calls.}
        next_cursor: {type: string, description: Absent on the last page.}
        missing: {type: array, items: {type: string}, description: "A sentence for each node, region or list that the page lacks."}
    UserList:
      type: object
      required: [users, missing_nodes]
      properties:
        users: {type: array, items: {$ref: "#/components/schemas/RouteUser"}}
        missing_nodes: {type: array, items: {type: string}, description: The members that have not reported their unfinished calls.}
    RouteUser:
      type: object
      required: [user_id, route, waiting, running, longest_wait_seconds, tokens_today, limits]
      properties:
        user_id: {type: string}
        route: {type: string}
        waiting: {type: integer, description: Includes the queued lines of batches.}
        running: {type: integer}
        longest_wait_seconds: {type: number, description: How long the oldest waiting call has waited.}
        wait_reason: {type: string, description: What delays that call.}
        tokens_today: {type: integer, format: int64, description: The input and output tokens of finished calls in this UTC day.}
        limits: {$ref: "#/components/schemas/UserLimits"}
    UserLimits:
      type: object
      description: A limit that does not apply is absent.
      properties:
        max_concurrent: {type: integer}
        tpm: {type: number}
        tokens_per_day: {type: integer, format: int64}
