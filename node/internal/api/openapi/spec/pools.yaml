# Pools and their members.
paths:
  /pools:
    get:
      operationId: listPools
      tags: [pools]
      summary: List the pools that have members or unfinished jobs
      description: >-
        With a scope, a pool has one entry for each region. Its counts are sums over the region's nodes, and each member
        has the lowest reputation that a node gives it.
      parameters:
        - {$ref: "#/components/parameters/ReportScope"}
      responses:
        "200":
          description: The pools.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/PoolList"}
        "400": {$ref: "#/components/responses/Invalid"}
        default: {$ref: "#/components/responses/Error"}
  /pools/{pool}/members:
    post:
      operationId: registerMember
      tags: [pools]
      summary: Register a pool member, or record its heartbeat
      description: A member may register at any node of a cluster, which passes the registration on.
      security: &admin
        - bearerToken: [admin]
        - headerToken: [admin]
      parameters:
        - &pool {name: pool, in: path, required: true, schema: {type: string}}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Registration"}
            example: {member_id: a100, address: "https://api.example.com/ping", capacity_rps: 100}
      responses:
        "200":
          description: The member is registered.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/MembershipChange"}
        "400": {$ref: "#/components/responses/Invalid"}
        "409": {$ref: "#/components/responses/Conflict"}
        "429": {$ref: "#/components/responses/Overloaded"}
        default: {$ref: "#/components/responses/Error"}
  /pools/{pool}/members/{member}:
    delete:
      operationId: removeMember
      tags: [pools]
      summary: Remove a pool member
      security: *admin
      parameters:
        - *pool
        - {name: member, in: path, required: true, schema: {type: string}}
      responses:
        "200":
          description: The member is removed.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/MembershipChange"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Error"}
components:
  schemas:
    Registration:
      type: object
      required: [member_id, address, capacity_rps]
      properties:
        member_id: {type: string, description: 1 to 128 bytes without control characters.}
        address:
          type: string
          description: >-
            The full URL that receives the jobs. A route appends its path. The egress guard must allow it, but it need not be in
            `AQUIFER_ALLOWED_URL_DOMAINS`.
        capacity_rps: {type: number, format: double, minimum: 0.001, maximum: 1000000000, description: The rate from all nodes together.}
        heartbeat_interval_seconds:
          type: [number, "null"]
          format: double
          maximum: 86400
          description: The default is 30. The member is evicted after three intervals without a heartbeat.
        max_concurrent:
          type: [integer, "null"]
          minimum: 0
          maximum: 65536
          description: >-
            The requests in flight from all nodes together, or 0 for no limit. If any member sets it, a call goes to the member that can start it
            soonest.
    MembershipChange:
      type: object
      required: [status]
      properties:
        status: {type: string, enum: [registered, removed]}
    PoolList:
      type: object
      required: [pools]
      properties:
        pools: {type: array, items: {$ref: "#/components/schemas/Pool"}}
        scope: {type: string, enum: [node, region, fleet], description: Confirms the parameter `scope`.}
        region: {type: string, description: "With a scope, the region of the node that responds."}
        nodes: {type: integer, description: "With a scope, the number of nodes that have reported."}
        left_out: {$ref: "#/components/schemas/LeftOut"}
        missing_nodes: {type: array, description: The nodes and regions in the scope that have not reported., items: {type: string}}
    Pool:
      type: object
      required: [id, members, member_count, total_capacity_rps, backlog, in_flight]
      properties:
        id: {type: string}
        members: {type: array, description: "`GET /health` may list fewer than `member_count`. It numbers the backends of a route, and omits their addresses.", items: {$ref: "#/components/schemas/PoolMember"}}
        region: {type: string, description: "With a scope, the region that the entry describes."}
        member_count: {type: integer}
        total_capacity_rps: {type: number, format: double, description: The sum of capacity times reputation.}
        backlog: {type: integer, description: The pool's unfinished jobs on this node.}
        in_flight: {type: integer}
    PoolMember:
      type: object
      required: [id, address, declared_rps, reputation, effective_rps, heartbeat_interval_seconds, heartbeat_age_ms]
      properties:
        id: {type: string}
        address: {type: string}
        declared_rps: {type: number, format: double}
        reputation: {type: number, format: double, description: Above 0 and at most 1.}
        effective_rps: {type: number, format: double, description: The member's weight.}
        heartbeat_interval_seconds: {type: number, format: double}
        heartbeat_age_ms: {type: integer, format: int64}
        static: {type: boolean, description: "Listed under a route's `urls`. Its heartbeat is 0, and so are its rates unless it asks for one."}
        failing: {type: boolean, description: Set from an outage or repeated failures until the next success.}
        in_flight: {type: integer, description: On this node.}
        max_concurrent: {type: integer, description: "This node's current limit on `in_flight`, if there is one."}
        declared_max_concurrent: {type: integer, description: "The stated limit for all nodes together, if there is one."}
        recent_failures: {type: integer, description: "The latest requests, if three or more in a row got a 5xx or no response. Absent five minutes after the last."}
        auto: {type: string, description: "Explains `max_concurrent` if the node finds the limit itself."}
