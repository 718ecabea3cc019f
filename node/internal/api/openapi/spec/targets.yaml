# Targets and the operator's overrides.
paths:
  /targets:
    get:
      operationId: listTargets
      tags: [targets]
      summary: List the targets of the node, its region or the fleet
      description: >-
        With a scope, each target has the sum of the nodes' backlogs, and of the limits of the nodes that have one. Its other fields are those of
        the node with the largest backlog. `missing_nodes` names the nodes and regions that have not reported. A host leaves the list after an idle
        hour, but keeps its pause and its override.
      parameters:
        - {$ref: "#/components/parameters/ReportScope"}
        - {name: contains, in: query, description: "Selects the targets whose name contains this text, in any case.", schema: {type: string}}
        - name: top
          in: query
          description: Returns at most this many targets, with the largest backlogs first, and adds `total`.
          schema: {type: integer, format: int64, minimum: 1}
      responses:
        "200": {$ref: "#/components/responses/Targets"}
        "400": {$ref: "#/components/responses/Invalid"}
        default: {$ref: "#/components/responses/Error"}
  /targets/{host}:
    get:
      operationId: getTarget
      tags: [targets]
      summary: Get the targets of one host
      parameters:
        - {$ref: "#/components/parameters/Host"}
      responses:
        "200": {$ref: "#/components/responses/Targets"}
        "400": {$ref: "#/components/responses/Invalid"}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Error"}
  /targets/{host}/pause:
    post:
      operationId: pauseTarget
      tags: [targets]
      summary: Pause a target
      description: >-
        Running requests finish. New jobs are accepted and wait, and deadlines still apply. `host` may also be the name of a route, or
        else a backend's name or address. A backend or a route is paused on every node of the cluster.
      security: &admin
        - bearerToken: [admin]
        - headerToken: [admin]
      parameters:
        - {$ref: "#/components/parameters/Host"}
        - {$ref: "#/components/parameters/BackendRoute"}
        - {$ref: "#/components/parameters/OnlyHost"}
        - {$ref: "#/components/parameters/PauseScope"}
      responses: &overrideResponses
        "200": {$ref: "#/components/responses/Targets"}
        "400": {$ref: "#/components/responses/Invalid"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
  /targets/{host}/resume:
    post:
      operationId: resumeTarget
      tags: [targets]
      summary: Resume a paused target
      description: Even without a scope, it ends a pause that was set for the region.
      security: *admin
      parameters:
        - {$ref: "#/components/parameters/Host"}
        - {$ref: "#/components/parameters/BackendRoute"}
        - {$ref: "#/components/parameters/OnlyHost"}
        - {$ref: "#/components/parameters/PauseScope"}
      responses: *overrideResponses
  /targets/{host}/limits:
    put:
      operationId: setTargetLimits
      tags: [targets]
      summary: Override a target's limits
      description: >-
        The request replaces any earlier limits. An empty object restores the configured limits. The scopes `region` and `fleet` include nodes that
        start later, and a node follows the latest request that covers it. The limits are totals for the scope. The request also ends a slowdown
        after 429s. A node keeps up to 1,000 overrides.
      security: *admin
      parameters:
        - {$ref: "#/components/parameters/Host"}
        - {$ref: "#/components/parameters/PauseScope"}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Limits"}
            example: {rps: 0.5, ttl_seconds: 3600}
      responses: *overrideResponses
components:
  parameters:
    BackendRoute: {name: route, in: query, description: "Restricts the backends to those of this route, or of `pool@ID`.", schema: {type: string}}
    OnlyHost: {name: only, in: query, description: "Changes only the host, and no route or backend with that name or address.", schema: {type: string, enum: [host]}}
    PauseScope:
      name: scope
      in: query
      description: >-
        The nodes that the change covers. The default is `node`, and `region` for the pause of a route or a backend. For those, `fleet`
        includes the other regions' backends at the same servers. The pause of a loopback host covers one node. `cluster` means `region`.
      schema: {type: string, enum: [node, region, fleet, cluster]}
    Host:
      name: host
      in: path
      required: true
      description: "`host` or `host:port` as in a job's URL, a percent-encoded URL, or `pool@` and a pool's ID."
      schema: {type: string}
      example: api.example.com
  responses:
    Targets:
      description: The targets. A host has one target for each scheme in use.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/TargetList"}
  schemas:
    Limits:
      type: object
      additionalProperties: false
      properties:
        rps: {type: number, format: double, minimum: 0.001, maximum: 1000000000}
        max_concurrent: {type: integer, minimum: 1, maximum: 65536}
        ttl_seconds: {type: integer, minimum: 1, maximum: 31536000, description: The limits expire after this time. Requires a limit.}
    TargetList:
      type: object
      required: [targets]
      properties:
        targets: {type: array, items: {$ref: "#/components/schemas/Target"}}
        total: {type: integer, description: The number of targets before `top` was applied.}
        region: {type: string, description: "With a scope, the region of the node that responds."}
        nodes: {type: integer, description: "With a scope, the number of nodes that have reported."}
        left_out: {$ref: "#/components/schemas/LeftOut"}
        backends: {type: array, description: "The backends that the request has named, or else all paused ones.", items: {$ref: "#/components/schemas/BackendState"}}
        missing_nodes: {type: array, description: The nodes that have not confirmed the change or the state of `backends`., items: {type: string}}
        stopped_nodes: {type: array, description: The nodes that neither run nor hold jobs. They get the change from a running member when they start., items: {type: string}}
        other_regions: {type: array, items: {$ref: "#/components/schemas/RegionBackend"}}
        pending_webhooks: {type: integer, description: The number of webhooks that the node had for a host when it was resumed.}
        only_this_node: {type: boolean, description: "There are other nodes, which the change does not cover."}
        scope: {type: string, enum: [node, region, fleet], description: Confirms the parameter `scope`.}
        summary: {type: string, description: "What a change has reached, in words."}
        warnings:
          type: array
          description: What a change has left.
          items:
            type: object
            required: [kind, text]
            properties:
              kind: {type: string, description: "`unconfirmed`, `only_this_node`, `region_running`, `region_paused`, `region_unknown`, `backend` or `lower_limit`."}
              text: {type: string}
    RegionBackend:
      type: object
      description: Another region's backends at the server of the backend with `pool_id` and `name`.
      required: [region, pool_id, name, state, in_flight]
      properties:
        region: {type: string}
        pool_id: {type: string}
        name: {type: string}
        state: {type: string, enum: [running, draining, paused, unknown]}
        in_flight: {type: integer}
    BackendState:
      type: object
      required: [pool_id, name, state, in_flight]
      properties:
        pool_id: {type: string}
        name: {type: string, description: "`all calls` for a whole route or host in a cluster. `pool_id` is then its host."}
        state: {type: string, enum: [running, draining, paused]}
        in_flight: {type: integer, description: "On all nodes, unless the backend is running."}
    Target:
      type: object
      required: [host, state, rps, max_concurrent, slow_start, breaker, backlog, in_flight, active_queues]
      properties:
        target: {type: string, description: "`scheme://host[:port]`. Absent if the host has an override but no jobs."}
        host: {type: string}
        state: {type: string, enum: [running, paused]}
        paused_nodes: {type: integer, description: "With a scope, the nodes that have paused the host. `state` is `paused` only if all have."}
        status: {type: string, description: "With a scope, the state that the console and the command line show, such as `down`."}
        limits: {type: array, description: "With a scope, the totals behind `rps` and `max_concurrent`.", items: {$ref: "#/components/schemas/LimitTotal"}}
        overrides:
          type: array
          description: With a scope, each override of the limits, and how many nodes have it.
          items:
            type: object
            required: [nodes]
            properties:
              rps: {type: number, format: double}
              max_concurrent: {type: integer}
              until: {type: integer, format: int64}
              scope: {type: string}
              nodes: {type: integer}
        rps: {$ref: "#/components/schemas/TargetLimit"}
        max_concurrent: {$ref: "#/components/schemas/TargetLimit"}
        shared: {$ref: "#/components/schemas/SharedLimits"}
        cost_budget: {$ref: "#/components/schemas/CostBudget"}
        learn_limits: {type: boolean, description: The node learns limits from the target's response headers.}
        delayed_keys: {type: integer, description: The number of API keys whose learned limits or starting pace delay a job.}
        slow_start: {type: boolean, description: Slow start applies after the next idle period.}
        account_queue: {type: string, description: The value that the target sent in a response header.}
        max_backlog: {type: integer, description: The backlog limit that the target asked for. 0 means no limit.}
        max_retries: {type: integer, description: The retries of jobs that set none. Absent for the default.}
        require_2xx: {type: boolean, description: A job is retried until it gets a 2xx.}
        max_concurrent_per_tenant: {type: integer, description: The jobs of one tenant that may be in flight.}
        breaker: {$ref: "#/components/schemas/Breaker"}
        ordered: {$ref: "#/components/schemas/Override"}
        backlog: {type: integer, description: The number of unfinished jobs.}
        in_flight: {type: integer}
        bottleneck: {$ref: "#/components/schemas/Bottleneck"}
        drain_ms: {type: integer, format: int64, description: The time until the last waiting job starts. Absent if none wait or the target is paused.}
        active_queues: {type: integer, description: The number of tenant queues with unfinished jobs.}
        queues: {type: array, description: The 100 longest tenant queues., items: {$ref: "#/components/schemas/TenantQueue"}}
    TargetLimit:
      type: object
      required: [effective, configured, source]
      properties:
        total: {type: number, format: double, description: "With a scope, the whole limit if nodes divide it. `effective` is then the part of the busy nodes."}
        effective: {type: number, format: double, description: The limit that applies now.}
        configured: {type: number, format: double, description: "The limit from the file or from an override, or the default."}
        default: {type: boolean, description: The limit has its built-in value and no override.}
        source: {type: string, description: "What set the effective limit: `configured`, `slow start`, `auto`, a response header, `target_down`, or `pool_empty`, `paused` or `retry_after` for a pool without an available member."}
        learned: {type: number, format: double, description: The value of the response header.}
        since: {type: integer, format: int64, description: When the target last sent the header.}
        stale: {type: boolean, description: The header's value has expired and the limit is rising again.}
        reason: {type: string, description: "With `max_concurrent: auto`, the measurement behind the limit, in words."}
    LimitTotal:
      type: object
      description: A limit with its origin and its present division. Several with one `name` cover different nodes, or all apply.
      required: [name, total, origin, scope, shares, summary]
      properties:
        name: {type: string, description: "`rps` or `max_concurrent`."}
        total: {type: number, format: double, description: It does not depend on the scope of the request.}
        origin: {type: string, description: "`default`, `file`, `override`, `backends` (the sum of their limits), `header`, `learned`, or `job_default` for plain jobs at the host of a route."}
        source: {type: string, description: "The header, `auto` or `slow start`."}
        scope: {type: string, enum: [node, region, fleet], description: The nodes that have `total` together.}
        of: {type: string, description: "The region, or the node unless each node has the limit."}
        regions: {type: integer, description: How many regions divide a total of the fleet.}
        turns: {type: boolean, description: "There are fewer slots than nodes, so the shares do not add up."}
        shares:
          type: array
          description: The nodes in the scope of the request that have reported the limit.
          items:
            type: object
            required: [holds]
            properties:
              node: {type: string}
              region: {type: string}
              holds: {type: number, format: double, description: After lending and borrowing.}
              region_nodes: {type: integer, description: How many nodes of the region divide the limit.}
        summary: {type: string, description: The limit in words.}
        division: {type: array, description: The shares in words., items: {type: string}}
    CostBudget:
      type: object
      description: The state of the target's `cost_per_minute`.
      required: [per_minute]
      properties:
        per_minute: {type: number, format: double, description: "The budget, or this node's part of a shared budget."}
        wait_until: {type: integer, format: int64, description: When the budget allows the next job. Absent if a job may start now.}
    SharedLimits:
      type: object
      description: The limits that are totals for several nodes. A limit that applies to each node is 0.
      required: [nodes, rps, max_concurrent]
      properties:
        nodes: {type: integer, description: "The number of nodes in this region, or 0 while it is unknown."}
        regions: {type: integer, description: The number of regions with an equal part. Absent for one.}
        rps: {type: number, format: double}
        max_concurrent: {type: integer}
    Breaker:
      type: object
      description: The circuit breaker. A closed breaker has only `state`.
      required: [state]
      properties:
        state: {type: string, enum: [closed, open]}
        kind:
          type: string
          enum: [queue, reroute]
          description: >-
            With `reroute`, which follows a failure to connect, a 503 or a 529, new requests may go to another region. With `queue`, they join the
            queue here.
        reason: {type: string, description: "`upstream_unreachable`, `upstream_overloaded` or `queue_active`."}
        since: {type: integer, format: int64}
        until: {type: integer, format: int64}
    Override:
      type: object
      description: The operator's override.
      required: [at]
      properties:
        paused: {type: boolean}
        rps: {type: number, format: double}
        max_concurrent: {type: integer}
        until: {type: integer, format: int64, description: When the limits expire.}
        at: {type: integer, format: int64, description: When the override was set.}
        scope: {type: string, description: "`node`, `region` or `fleet`: the nodes for which the limits are totals. Without it, they apply to each node."}
    TenantQueue:
      type: object
      required: [tenant, backlog]
      properties:
        tenant: {type: string, description: "A hash of the user and the API key, or `shared`."}
        backlog: {type: integer}
        rps: {type: number, format: double, description: The reduced rate after the tenant's own failures.}
        cools_until: {type: integer, format: int64, description: The end of the wait that the target asked for.}
