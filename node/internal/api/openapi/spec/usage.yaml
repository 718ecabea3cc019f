# The usage of named routes.
paths:
  /usage:
    get:
      operationId: getUsage
      tags: [proxy]
      summary: Get the fleet's calls, waits, tokens and backend time by day, user, route and model
      description: >-
        Without `user_id`, an admin token is required. A user token gets only its own usage. A job or a request to `/proxy` counts as a route's
        call if it goes to a standard model endpoint under that route's URL.
      parameters:
        - {name: from, in: query, description: "The first day in UTC: `today` or a date. The default gives 30 days.", schema: {type: string}}
        - {name: to, in: query, description: The last day., schema: {type: string, default: today}}
        - {name: user_id, in: query, description: Only this user., schema: {type: string}}
        - {name: route, in: query, description: Only this route., schema: {type: string}}
        - {name: model, in: query, description: Only this model., schema: {type: string}}
        - {name: format, in: query, description: The format of the response., schema: {type: string, enum: [json, csv], default: json}}
      responses:
        "200":
          description: At most 100,000 rows, sorted by day, user, route and model. A larger report gets 400.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/UsageReport"}
            text/csv:
              schema: {type: string}
        "400": {$ref: "#/components/responses/Invalid"}
        default: {$ref: "#/components/responses/Error"}
components:
  schemas:
    UsageReport:
      type: object
      required: [usage, missing_nodes]
      properties:
        usage: {type: array, items: {$ref: "#/components/schemas/UsageRow"}}
        missing_nodes:
          type: array
          description: The members that have not responded. The rows have what they counted until their last contact.
          items: {type: string}
        missing_regions: {type: array, description: The same for the other regions., items: {type: string}}
    UsageRow:
      type: object
      required: [day, user_id, route, model, calls, failures, wait_seconds, input_tokens, cached_tokens, output_tokens, total_tokens,
        estimated_calls, streams, first_token_seconds, backend_seconds]
      properties:
        day: {type: string, description: The date in UTC on which the calls ended.}
        user_id:
          type: string
          description: >-
            `(visitors)` stands for those who are known only by their address, `(deleted)` for deleted users, and `(other)` for users beyond a day's
            rows. That begins at 20,000 rows, and spares the users who are listed under `users` or have a daily limit.
        route: {type: string}
        model: {type: string, description: "Empty for calls that name no model. Once a day has 10,000 rows, new models count as `(other)`."}
        calls: {type: integer, format: int64}
        failures: {type: integer, format: int64, description: A part of `calls`.}
        wait_seconds: {type: number, format: double, description: The sum of the times from a call's arrival to its last attempt.}
        input_tokens: {type: integer, format: int64}
        cached_tokens: {type: integer, format: int64, description: "A part of `input_tokens`, for every provider."}
        output_tokens: {type: integer, format: int64, description: Includes reasoning tokens.}
        total_tokens: {type: integer, format: int64}
        estimated_calls: {type: integer, format: int64, description: The calls whose tokens the node has estimated.}
        streams: {type: integer, format: int64, description: The streams that had output.}
        first_token_seconds: {type: number, format: double, description: The sum of those streams' times from the request to the first output.}
        backend_seconds:
          type: number
          format: double
          description: >-
            The sum of the times that the calls' requests have spent at a backend. It omits WebSockets and standing streams.
        backend_share:
          type: number
          format: double
          description: The row's fraction of the report's `backend_seconds` for its day and route. Absent if it is 0, and in the report of one user.
