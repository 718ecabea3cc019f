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
components:
  schemas:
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
