# The state of a node, and the pages that a node serves about itself.
paths:
  /health:
    get:
      operationId: getHealth
      tags: [node]
      summary: Get the node's health
      description: Anyone gets a 200. The names of members, regions and pools need a token or a trusted network.
      security: [{}, {bearerToken: [api]}, {headerToken: [api]}]
      responses:
        "200":
          description: The node is running.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Health"}
  /ready:
    get:
      operationId: getReadiness
      tags: [node]
      summary: Check whether the node accepts jobs
      security: []
      parameters:
        - name: for
          in: query
          description: With `sites`, the check ignores the disk, which plain calls at a route's own port do not need.
          schema: {type: string, enum: [sites]}
      responses:
        "200":
          description: The node is ready.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Readiness"}
        "400": {$ref: "#/components/responses/Invalid"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /stats:
    get:
      operationId: getStats
      tags: [node]
      summary: Get the node's totals
      description: With a scope, `backlog`, `delayed`, `in_flight` and `pending_webhooks` are sums. The counters stay those of this node, and `sums` adds up all totals.
      parameters:
        - {$ref: "#/components/parameters/ReportScope"}
      responses:
        "200":
          description: The totals.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Stats"}
        "400": {$ref: "#/components/responses/Invalid"}
        default: {$ref: "#/components/responses/Error"}
  /stats/history:
    get:
      operationId: getStatsHistory
      tags: [node]
      summary: Get the totals of the last hour
      description: With a scope, each sample adds up the nodes that respond now.
      parameters:
        - {$ref: "#/components/parameters/ReportScope"}
      responses:
        "200":
          description: One sample for every 5 seconds, oldest first. A restart clears them.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/StatsHistory"}
        "400": {$ref: "#/components/responses/Invalid"}
        default: {$ref: "#/components/responses/Error"}
  /metrics:
    get:
      operationId: getMetrics
      tags: [node]
      summary: Read Prometheus metrics
      description: A client in `AQUIFER_TRUSTED_NETWORKS` needs no token, unless it connects through a proxy.
      responses:
        default: {$ref: "#/components/responses/Error"}
        "200":
          description: The Prometheus text format.
          content:
            text/plain:
              schema: {type: string}
  /console/:
    get:
      operationId: getConsole
      tags: [node]
      summary: Open the web console
      security: []
      responses:
        "200":
          description: The console's page. Its scripts and styles are below the same path.
          content:
            text/html:
              schema: {type: string}
  /openapi.json:
    get:
      operationId: getOpenAPI
      tags: [node]
      summary: Get this document
      security: []
      responses:
        "200":
          description: An OpenAPI 3.1 document.
          content:
            application/json:
              schema: {type: object, additionalProperties: true}
components:
  schemas:
    Readiness:
      type: object
      required: [status]
      properties:
        status: {type: string, enum: [ready]}
    Stats:
      type: object
      required: [time, started_at, draining, accepted, released, failed, failed_attempts, backlog, delayed, in_flight, pending_webhooks]
      properties:
        time: {type: integer, format: int64, description: When the totals were read.}
        started_at: {type: integer, format: int64, description: When the counters were 0.}
        draining: {type: boolean, description: The node is shutting down.}
        accepted: {type: integer, format: int64, description: "New jobs stored, without duplicates."}
        released: {type: integer, format: int64, description: Attempts that have ended. A retry counts again.}
        failed: {type: integer, format: int64, description: "Jobs that have failed, without cancelled jobs."}
        failed_attempts: {type: integer, format: int64, description: Attempts without a response or with a status of 400 or more.}
        backlog: {type: integer, description: "Unfinished jobs, without delayed jobs."}
        delayed: {type: integer}
        in_flight: {type: integer}
        pending_webhooks: {type: integer}
        completed: {type: integer, format: int64, description: Jobs that have completed.}
        cancelled: {type: integer, format: int64, description: Jobs that were cancelled.}
        scope: {type: string, enum: [node, region, fleet]}
        region: {type: string, description: "With a scope, the region of the node that responds."}
        nodes: {type: integer, description: "With a scope, the number of nodes that have reported."}
        left_out: {$ref: "#/components/schemas/LeftOut"}
        missing_nodes: {type: array, description: The nodes and regions in the scope that have not reported., items: {type: string}}
        sums: {$ref: "#/components/schemas/StatsSums"}
    StatsSums:
      type: object
      description: >-
        With a scope, the totals of the nodes that have reported. The counters fall when a node stops, so two responses give
        a rate only if they have the same `started_at`, `nodes` and `missing_nodes`.
      properties:
        time: {type: integer, format: int64, description: When the totals were read.}
        started_at: {type: integer, format: int64, description: The latest start of a node.}
        draining: {type: boolean, description: The node that responds is shutting down.}
        accepted: {type: integer, format: int64, description: "New jobs stored, without duplicates."}
        released: {type: integer, format: int64, description: Attempts that have ended. A retry counts again.}
        failed: {type: integer, format: int64, description: "Jobs that have failed, without cancelled jobs."}
        failed_attempts: {type: integer, format: int64, description: Attempts without a response or with a status of 400 or more.}
        backlog: {type: integer, description: "Unfinished jobs, without delayed jobs."}
        delayed: {type: integer}
        in_flight: {type: integer}
        pending_webhooks: {type: integer}
        completed: {type: integer, format: int64, description: Jobs that have completed.}
        cancelled: {type: integer, format: int64, description: Jobs that were cancelled.}
    StatsHistory:
      type: object
      required: [samples]
      properties:
        samples: {type: array, items: {$ref: "#/components/schemas/Stats"}}
        scope: {type: string, enum: [node, region, fleet]}
        region: {type: string, description: "With a scope, the region of the node that responds."}
        nodes: {type: integer, description: "With a scope, the number of nodes that have reported."}
        left_out: {$ref: "#/components/schemas/LeftOut"}
        missing_nodes: {type: array, description: The nodes and regions in the scope that have not reported., items: {type: string}}
    Health:
      type: object
      description: An optional section is present only if its feature is on.
      required: [status, admission, queues]
      properties:
        status: {type: string, enum: [ok, draining]}
        admission: {$ref: "#/components/schemas/AdmissionHealth"}
        queues: {$ref: "#/components/schemas/QueueHealth"}
        inbound: {$ref: "#/components/schemas/InboundHealth"}
        cluster: {$ref: "#/components/schemas/Cluster"}
        replication: {$ref: "#/components/schemas/Replication"}
        drain: {$ref: "#/components/schemas/DrainHealth"}
        regions: {$ref: "#/components/schemas/Regions"}
        pools: {type: object, description: The pools by ID., additionalProperties: {$ref: "#/components/schemas/Pool"}}
        websocket: {$ref: "#/components/schemas/WebSocketHealth"}
        names_hidden: {type: boolean, description: "The client may not see names, so `regions`, `pools` and the members in `cluster` are left out."}
        l8_protocol: {type: string}
        l8_public_key: {type: string, description: "The Ed25519 key that verifies the node's deliveries, in base64."}
    AdmissionHealth:
      type: object
      description: The measurements and limits of admission control. A limit of 0 is disabled.
      required: [enabled]
      properties:
        enabled: {type: boolean}
        memory_mb: {type: integer, format: int64}
        memory_reserved_mb: {type: integer, format: int64, description: The memory that is reserved for request bodies. Admission adds it to `memory_mb`.}
        memory_limit_mb: {type: integer, format: int64}
        db_bytes: {type: integer, format: int64, description: "The store's size, without the jobs that are beyond their minimum retention."}
        db_max_bytes: {type: integer, format: int64}
        max_body_bytes: {type: integer, format: int64}
        retry_after_seconds: {type: integer, format: int64}
        sync_lag_ms: {type: integer, format: int64, description: How long an accepted job has been waiting to be synced.}
    QueueHealth:
      type: object
      required: [active, backlog, admission_pressure]
      properties:
        active: {type: integer, description: The number of tenant queues with unfinished jobs.}
        backlog: {type: integer, format: int64, description: The number of unfinished jobs.}
        admission_pressure: {type: number, format: double, description: The value for the target closest to its backlog limit.}
    InboundHealth:
      type: object
      description: The rate of submissions that the node advises.
      properties:
        advertised_rps: {type: number, format: double, description: For all clients together.}
        per_caller_rps: {type: number, format: double, description: The advised rate for each client.}
        active_callers: {type: integer, description: The users of the last few seconds.}
        inserts_per_sec: {type: number, format: double, description: The rate of new jobs.}
        p95_insert_ms: {type: number, format: double, description: The current time to store a job.}
        baseline_insert_ms: {type: number, format: double, description: The usual time to store a job.}
        benchmark_rps: {type: number, format: double}
        threshold_rps: {type: number, format: double, description: The rate above which the advice rises slowly.}
        server_backlog: {type: integer, description: The jobs that are not sent yet.}
        cuts: {type: integer, description: How often the advice has fallen.}
        raises: {type: integer, description: How often the advice has risen.}
        last_adjustment: {type: string, description: The latest change of the advice.}
    DrainHealth:
      type: object
      required: [state, failures]
      properties:
        state:
          type: string
          enum: [active, draining, unassigned]
          description: >-
            An `active` node has had work within `AQUIFER_IDLE_TIMEOUT_SECONDS`. A `draining` node is idle, and reports after
            `AQUIFER_DRAIN_TIMER_SECONDS`. An `unassigned` node has reported and deleted every job.
        failures: {type: integer, description: The reports that have failed in a row.}
    WebSocketHealth:
      type: object
      properties:
        enabled: {type: boolean}
        draining: {type: boolean}
        clients: {type: integer}
        active_upstreams: {type: integer}
        waiting: {type: integer}
        max_client_connections: {type: integer}
        max_upstream_connections: {type: integer}
        effective_max_upstreams: {type: integer}
        connect_rps: {type: number, format: double}
        slow_start_rps: {type: number, format: double}
        current_ramp_rps: {type: number, format: double}
        effective_connect_rps: {type: number, format: double}
        held: {type: integer, description: Connections to raw backends that wait for a client to return.}
        reconnects: {type: integer, format: int64, description: Handshakes that resumed from a cursor since the start.}
        gaps: {type: integer, format: int64, description: Handshakes that got a replay gap.}
        cut_answers: {type: integer, format: int64, description: "Loss markers that were recorded during an answer, or after a crash."}
