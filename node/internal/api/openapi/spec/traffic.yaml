# What takes the time of the routes' backends.
paths:
  /traffic:
    get:
      operationId: getTraffic
      tags: [proxy]
      summary: Get the state of the busy routes, and the top kinds of request and clients of the last five minutes
      description: >-
        A request counts when it ends. The node tracks only the busiest kinds and clients, so a small one's figures may be too low. In a kind, `*`
        stands for a segment that varies or may be a secret, and `**` for the rest of the path. A secret that reads like a word shows once three
        users have requested it. The agent `browsers` includes the bots that pose as one.
      security: [{bearerToken: [admin]}, {headerToken: [admin]}]
      parameters:
        - {name: scope, in: query, schema: {type: string, enum: [node, region, fleet, cluster], default: region}}
      responses:
        "200":
          description: The routes that have had requests, sorted by name. A route has an element for each region.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/TrafficReport"}
        "400": {$ref: "#/components/responses/Invalid"}
        default: {$ref: "#/components/responses/Error"}
components:
  schemas:
    TrafficReport:
      type: object
      required: [routes, missing_nodes]
      properties:
        routes: {type: array, items: {$ref: "#/components/schemas/RouteTraffic"}}
        missing_nodes: {type: array, description: The members and regions that have not responded., items: {type: string}}
    RouteTraffic:
      type: object
      required: [name, summary, waiting, in_flight, limit, last_minute, visits, total, kinds, users, agents, networks, history]
      properties:
        name: {type: string}
        region: {type: string}
        summary: {type: string, description: "The state in a few sentences, for a person. It may contain a client's text."}
        down: {type: boolean, description: No backend works.}
        failing: {type: boolean, description: "Most of `recent` have failed, or over 90 % have failed or were refused, and more users fail than are served."}
        failure_status: {type: integer, description: The status of the latest such request. Absent if it got no response.}
        failing_users: {type: integer, description: "The busiest users of the last minute whose latest requests fail."}
        served_users: {type: integer, description: The other busiest users of the last minute.}
        overloaded_since: {type: integer, format: int64, description: In Unix ms. Absent while the route keeps up.}
        waiting: {type: integer, format: int64}
        in_flight: {type: integer, format: int64}
        limit: {$ref: "#/components/schemas/TrafficLimit"}
        resumed_answers: {type: integer, format: int64, description: Answers that pages have resumed since the nodes started. Absent if it is 0.}
        lost_answers: {type: integer, format: int64, description: Answers whose pages have not returned within the limits. Absent if it is 0.}
        recent: {$ref: "#/components/schemas/TrafficCounts"}
        last_minute: {$ref: "#/components/schemas/TrafficCounts"}
        visits: {$ref: "#/components/schemas/TrafficCounts"}
        total: {$ref: "#/components/schemas/TrafficCounts"}
        kinds: {type: array, description: "The top ten by demand.", items: {$ref: "#/components/schemas/TrafficRow"}}
        users: {type: array, description: "The top ten by demand, of those with at least 1 %.", items: {$ref: "#/components/schemas/TrafficRow"}}
        agents: {type: array, description: "The top ten by demand, by the name in `User-Agent`.", items: {$ref: "#/components/schemas/TrafficRow"}}
        networks: {type: array, description: "Like `users`, by /24 or /48.", items: {$ref: "#/components/schemas/TrafficRow"}}
        history: {type: array, description: Oldest first., items: {$ref: "#/components/schemas/TrafficInterval"}}
    TrafficLimit:
      type: object
      description: What delays the requests at the route's busiest node.
      required: [name]
      properties:
        name: {type: string, description: "`max_concurrent`, or the limit for which requests wait instead."}
        max_concurrent: {type: integer, format: int64, description: A configured limit is the total of the nodes that share it.}
        override: {type: boolean, description: An override sets the limit.}
        other_work: {type: boolean, description: "Jobs, batches or other routes' calls are most of the backend's work. This report does not count them."}
        throttled: {type: boolean, description: "The backend rejects requests, so the node sends fewer than its limits allow."}
        rps: {type: number, format: double, description: "The rate that another limit allows, if it is known."}
        reason: {type: string, description: Why the node has chosen that value. Absent if it is configured.}
    TrafficCounts:
      type: object
      description: Requests that have ended. `total` covers five minutes, `recent` the latest 10 to 20 seconds or 10 requests, and `visits` the pages in browsers.
      required: [requests, sent, gave_up, rejected, delayed, wait_seconds, backend_seconds, unsent_seconds]
      properties:
        requests: {type: integer, format: int64}
        sent: {type: integer, format: int64, description: Those that have reached a backend.}
        gave_up: {type: integer, format: int64, description: Those whose client has left after at least a second without a response.}
        rejected: {type: integer, format: int64, description: Those that the node has rejected at one of its limits.}
        failed: {type: integer, format: int64, description: "Those that have got a 5xx from a backend, or an error in place of its response."}
        refused: {type: integer, format: int64, description: "Those that have got a 4xx, unless that is an ordinary answer or a visitor of a site has got it."}
        delayed: {type: integer, format: int64, description: The other requests that have waited at least a second.}
        wait_seconds: {type: number, format: double, description: The sum of the waits of those that have neither given up nor been rejected.}
        backend_seconds: {type: number, format: double}
        slowest_seconds: {type: number, format: double, description: The longest time that a backend took to begin a response. Absent if it is 0.}
        unsent_seconds: {type: number, format: double, description: The estimated backend time of those that were not sent.}
    TrafficRow:
      allOf:
        - {$ref: "#/components/schemas/TrafficCounts"}
        - type: object
          required: [name]
          properties:
            name: {type: string}
    TrafficInterval:
      allOf:
        - {$ref: "#/components/schemas/TrafficCounts"}
        - type: object
          required: [time, visits, kinds]
          properties:
            time: {type: integer, format: int64, description: "The start of its ten seconds, in Unix ms."}
            visits: {$ref: "#/components/schemas/TrafficCounts"}
            kinds: {type: object, description: The backend seconds of the top five kinds., additionalProperties: {type: number, format: double}}
