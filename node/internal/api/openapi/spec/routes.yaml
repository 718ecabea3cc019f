# The state of named routes. proxy.yaml has the requests to them.
paths:
  /routes:
    get:
      operationId: listRoutes
      tags: [proxy]
      summary: List the named routes, with their calls and quotas for each API key and model
      description: >-
        The counters cover the calls whose clients waited for the response: those at this node, or with a scope those at all of its nodes. A route
        then has one entry for each region. Without `user_id`, an admin token is required. Each node counts from its start. It takes `down` and the
        backends' `health` from the node in `owner_id`.
      parameters:
        - {$ref: "#/components/parameters/ReportScope"}
        - {name: user_id, in: query, description: Counts only this user's calls., schema: {type: string, minLength: 1}}
      responses:
        "200":
          description: The routes, sorted by name.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/RouteList"}
        "400": {$ref: "#/components/responses/Invalid"}
        default: {$ref: "#/components/responses/Error"}
components:
  schemas:
    RouteList:
      type: object
      required: [routes]
      properties:
        routes: {type: array, items: {$ref: "#/components/schemas/Route"}}
        scope: {type: string, enum: [node, region, fleet], description: Confirms the parameter `scope`.}
        region: {type: string, description: "With a scope, the region of the node that responds."}
        nodes: {type: integer, description: "With a scope, the number of nodes that have reported."}
        left_out: {$ref: "#/components/schemas/LeftOut"}
        missing_nodes: {type: array, description: The nodes and regions in the scope that have not reported., items: {type: string}}
    Route:
      type: object
      required: [name, url, keys]
      properties:
        name: {type: string}
        url: {type: string, description: Empty if the route has a pool.}
        pool_id: {type: string, description: "The pool of a route with `urls`, `backends` or `pool`."}
        listen: {type: string, description: "The configured address of the route's own port, if it has one."}
        down: {type: boolean, description: No backend works.}
        paused: {type: boolean, description: An operator has paused the whole route.}
        owner_id: {type: string, description: "The cluster member that schedules and counts all calls of a route with a pool or `max_concurrent: auto`."}
        in_flight: {type: integer, description: "All requests in flight to the route's target, as in `GET /targets`. Absent if 0, and in the view of one user."}
        region: {type: string, description: "With a scope, the region that the entry describes."}
        waiting: {type: integer, description: "With a scope, the calls that wait. Absent if 0."}
        host: {type: string, description: "With a scope, the route's name under `/targets`. Absent in the view of one user."}
        limits: {type: array, description: With a scope. Absent in the view of one user., items: {$ref: "#/components/schemas/LimitTotal"}}
        keys: {type: array, items: {$ref: "#/components/schemas/RouteKey"}}
        backends: {type: array, description: "The members of the route's pool, sorted by name.", items: {$ref: "#/components/schemas/RouteBackend"}}
        prompt_cache: {$ref: "#/components/schemas/PromptCache"}
    RouteBackend:
      type: object
      description: This node's view of a backend. The view of one user has no `url` and no `load`.
      required: [name, health, models, quotas]
      properties:
        name: {type: string, description: The value of `X-Aqueduct-Backend` in the backend's responses.}
        url: {type: string}
        region: {type: string, description: Set in place of `url` if the backend is the same route in another region.}
        health: {type: string, description: "`healthy`, or why it is not: `overloaded`, `down`, `hung`, `failing`, `slow`, `bad_key`, `no_credit`, or `refusing` if it refuses the calls that others serve. It is `unknown` until the backend has responded to this node or failed."}
        models: {type: array, description: Empty if the node does not know them., items: {type: string}}
        paused: {type: boolean, description: "An operator has paused the backend. `load.in_flight` then counts the calls of all nodes."}
        recent_failures: {type: integer, description: "The latest requests, if three or more in a row got a 5xx or no response. Absent five minutes after the last."}
        spill_after_ms: {type: integer, format: int64}
        quotas: {type: array, description: The limits for the API keys and models in the route's `keys`., items: {$ref: "#/components/schemas/BackendQuota"}}
        load: {$ref: "#/components/schemas/BackendLoad"}
        prompt_cache: {$ref: "#/components/schemas/PromptCache"}
    PromptCache:
      type: object
      description: "The prompts that this node has sent to a backend, or to the `url` of a route with `max_concurrent: auto`. Absent while the hit rate is unknown, and in the view of one user."
      required: [hit_rate, prompt_tokens, cached_tokens, estimated]
      properties:
        hit_rate: {type: number, format: double, description: "`cached_tokens` as a fraction of `prompt_tokens`, from 0 to 1."}
        prompt_tokens: {type: integer, format: int64}
        cached_tokens: {type: integer, format: int64}
        estimated: {type: boolean, description: "The backend does not report its cached tokens, so the node estimates them."}
        size_tokens: {type: integer, description: The size of the cache for the model that was used last. Absent if it is not known.}
        size_unused: {type: string, description: Why the node does not schedule by the size that the backend reports. Usually absent.}
    BackendQuota:
      type: object
      description: A rate limit that a backend reports for an API key and model.
      required: [key, model, name, source, limit, remaining, reset_at]
      properties:
        key: {type: string, description: "The hash of the client's API key, or empty if the backend has its own."}
        model: {type: string}
        name: {type: string, description: "`requests`, `tokens`, `input_tokens` or `output_tokens`."}
        source: {type: string, description: "The response header that reports the limit, or its policy."}
        limit: {type: number, format: double}
        remaining: {type: number, format: double}
        reset_at: {type: integer, format: int64, description: When the whole limit is available again.}
    BackendLoad:
      type: object
      description: The calls of all users at a backend.
      required: [in_flight, calls, share]
      properties:
        in_flight: {type: integer}
        max_concurrent: {type: integer, description: "The current limit on `in_flight`, if there is one."}
        total_concurrent: {type: integer, description: "The backend's fixed limit for all nodes together, if it has one."}
        calls: {type: integer, format: int64, description: The responses with a status below 400.}
        share: {type: number, format: double, description: "The backend's fraction of the `calls` of all backends, from 0 to 1."}
    RouteKey:
      type: object
      description: The calls with one API key and model. A call waits from its arrival to the start of its last attempt.
      required: [key, model, waiting, in_flight, calls, failed, throttled, input_tokens, output_tokens, wait_total_ms, wait_p50_ms, wait_p90_ms, wait_p99_ms, drain_ms, quotas]
      properties:
        key: {type: string, description: "Eight hex digits of a hash of the API key, or empty for calls without one."}
        model: {type: string, description: "The model, or the first word of the path, such as `/search`."}
        waiting: {type: integer}
        in_flight: {type: integer}
        open_sockets: {type: integer, description: The WebSockets that are open. Their handshakes count as calls.}
        calls: {type: integer, format: int64, description: The requests whose wait is over.}
        failed: {type: integer, format: int64, description: The calls that got an error or a status of 400 or more.}
        throttled: {type: integer, format: int64, description: The 429s and similar rejections that did not reach a client.}
        input_tokens: {type: integer, format: int64}
        output_tokens: {type: integer, format: int64}
        cache_read_tokens: {type: integer, format: int64, description: "The cached input that Anthropic and Bedrock report apart from `input_tokens`."}
        without_usage: {type: integer, format: int64, description: The responses with status 200 that reported no usage.}
        wait_total_ms: {type: integer, format: int64}
        wait_p50_ms: {type: integer, format: int64}
        wait_p90_ms: {type: integer, format: int64}
        wait_p99_ms: {type: integer, format: int64}
        waits_at_most: {type: boolean, description: "Several nodes have had calls. Each percentile is the highest of theirs, which is an upper bound."}
        drain_ms: {type: integer, format: int64, description: The time until the last waiting call of any user starts.}
        bottleneck: {$ref: "#/components/schemas/Bottleneck"}
        quotas: {type: array, items: {$ref: "#/components/schemas/Quota"}}
    Bottleneck:
      type: object
      description: The limit that delays the waiting jobs the longest. Absent if none wait.
      required: [limit]
      properties:
        limit: {type: string, description: "`paused`, `rps`, `max_concurrent`, `cost_per_minute`, `quota`, `slowdown`, `start_rps`, `backoff`, `prompt_cache`, or `pool_empty` or `retry_after` for a pool."}
        wait_reason: {type: string, description: "Present if the jobs wait for something that `limit` does not name, such as a user's limit."}
        rps: {type: number, format: double, description: "The rate that the limit allows. While it is absent, `drain_ms` is a lower bound."}
        quota: {$ref: "#/components/schemas/Quota"}
    Quota:
      type: object
      description: A rate limit that the target reports for an API key and model.
      required: [name, source, limit, remaining, reset_at]
      properties:
        name: {type: string, description: "`requests`, `tokens`, `input_tokens` or `output_tokens`."}
        source: {type: string, description: "The response header that reports the limit, or its policy."}
        limit: {type: number, format: double}
        remaining: {type: number, format: double}
        reset_at: {type: integer, format: int64, description: When the whole limit is available again.}
