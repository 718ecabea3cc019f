# The cluster and regions.
paths:
  /cluster/owner:
    get:
      operationId: getOwner
      tags: [node]
      summary: Find the cluster node that owns a user
      description: >-
        All jobs of one `user_id` have one owner, whatever API keys they carry. A forwarded response names it in `X-Aquifer-Cluster-Owner`. A
        client can send the ID in `X-Aquifer-Prefer-Node`, which asks a load balancer for that node. The Go, Python and TypeScript clients do so
        for a minute or until an error, except in a browser.
      parameters:
        - {name: user_id, in: query, required: true, schema: {type: string, minLength: 1}}
      responses:
        "200":
          description: The node that stores the user's jobs.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Owner"}
        "400": {$ref: "#/components/responses/Invalid"}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Error"}
  /cluster/takeover/{node}:
    post:
      operationId: takeOver
      tags: [node]
      summary: Take over the jobs of a dead node
      description: Needs replication. The request waits up to three seconds to see that the node no longer renews its lease.
      security:
        - bearerToken: [admin]
        - headerToken: [admin]
      parameters:
        - {name: node, in: path, required: true, schema: {type: string, minLength: 1}}
        - {name: all, in: query, schema: {type: boolean, default: false}, description: "Also move the jobs for loopback addresses, and between regions those for private ones."}
      responses:
        "200":
          description: Running nodes have the jobs, or are adopting them.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Takeover"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Error"}
  /cluster/forget/{node}:
    post:
      operationId: forgetNode
      tags: [node]
      summary: Give up what an absent node holds
      description: >-
        For a node that has returned with another disk, it accepts the loss of the former one. Otherwise it responds with 409
        if the node is running, or its jobs have copies.
      security:
        - bearerToken: [admin]
        - headerToken: [admin]
      parameters:
        - {name: node, in: path, required: true, schema: {type: string, minLength: 1}}
      responses:
        "200":
          description: Lookups, filters and drains no longer wait for the node.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/ForgottenNode"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Error"}
  /regions/{region}/drain:
    get:
      operationId: getRegionDrain
      tags: [node]
      summary: Get the progress of a drain
      description: Responds with 409 if the region is not drained.
      parameters:
        - {name: region, in: path, required: true, schema: {type: string, minLength: 1}}
      responses:
        "200":
          description: The progress.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/RegionMove"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Error"}
    post:
      operationId: drainRegion
      tags: [node]
      summary: Drain a region
      description: The region fails readiness and hands its jobs to the nearest one. Any node of the fleet takes the request.
      security:
        - bearerToken: [admin]
        - headerToken: [admin]
      parameters:
        - {name: region, in: path, required: true, schema: {type: string, minLength: 1}}
        - {name: all, in: query, schema: {type: boolean, default: false}, description: Also move the jobs for private and loopback addresses to another region.}
      responses:
        "200":
          description: The drain has begun.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/RegionMove"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Error"}
  /regions/{region}/resume:
    post:
      operationId: resumeRegion
      tags: [node]
      summary: Undo the drain of a region
      description: The jobs that have moved do not return.
      security:
        - bearerToken: [admin]
        - headerToken: [admin]
      parameters:
        - {name: region, in: path, required: true, schema: {type: string, minLength: 1}}
      responses:
        "200":
          description: The region is not drained.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/RegionMove"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Error"}
  /regions/{region}/takeover:
    post:
      operationId: takeOverRegion
      tags: [node]
      summary: Take over the jobs of a lost region
      description: Needs replication. The jobs move to the region of this node.
      security:
        - bearerToken: [admin]
        - headerToken: [admin]
      parameters:
        - {name: region, in: path, required: true, schema: {type: string, minLength: 1}}
        - {name: all, in: query, schema: {type: boolean, default: false}, description: Also move the jobs for private and loopback addresses to another region.}
      responses:
        "200":
          description: The jobs that can move have moved.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/RegionMove"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        default: {$ref: "#/components/responses/Error"}
  /cluster/held/adopt:
    post:
      operationId: adoptHeldJobs
      tags: [node]
      summary: Run the held jobs of the store's former node
      description: >-
        Covers only this node. It skips the jobs that a peer or Valkey has. A job that has finished since the snapshot runs again, unless a peer
        has its result. The node must reach the original's holder, or Valkey.
      security:
        - bearerToken: [admin]
        - headerToken: [admin]
      responses:
        "200":
          description: The node holds no more jobs.
          content:
            application/json:
              schema:
                type: object
                required: [jobs]
                properties:
                  jobs: {type: integer, description: The jobs and pending webhooks that were held.}
        default: {$ref: "#/components/responses/Error"}
  /cluster/held/drop:
    post:
      operationId: dropHeldJobs
      tags: [node]
      summary: Delete the held jobs of the store's former node
      description: Covers only this node, and sends no webhooks.
      security:
        - bearerToken: [admin]
        - headerToken: [admin]
      responses:
        "200":
          description: The node holds no more jobs.
          content:
            application/json:
              schema:
                type: object
                required: [jobs]
                properties:
                  jobs: {type: integer, description: The jobs and pending webhooks that were held.}
        default: {$ref: "#/components/responses/Error"}
  /regions:
    get:
      operationId: listRegions
      tags: [node]
      summary: List the regions and their latency
      responses:
        "200":
          description: The regions. Live regions come first, from nearest to farthest.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Regions"}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Error"}
components:
  schemas:
    Owner:
      type: object
      required: [id, address, local]
      properties:
        id: {type: string}
        address: {type: string, description: The owner's base URL.}
        local: {type: boolean, description: The owner is the node that served this request.}
    RegionMove:
      type: object
      required: [region, jobs, left, done, blocked]
      properties:
        region: {type: string}
        to: {type: string, description: The region that takes the jobs.}
        jobs: {type: integer, description: The unfinished jobs and pending webhooks that a takeover has moved.}
        left: {type: integer, description: The unfinished jobs and pending webhooks that remain.}
        uncopied: {type: integer, description: "The jobs that a takeover cannot move, because they had no copy at the last report."}
        done: {type: boolean, description: Nothing is left.}
        blocked: {type: boolean, description: The rest cannot move.}
        obstacles: {type: array, items: {type: string}, description: Why jobs cannot move and what to do.}
    ForgottenNode:
      type: object
      required: [node, jobs, reported_at]
      properties:
        node: {type: string}
        jobs: {type: integer, description: "The unfinished jobs and pending webhooks that were given up, as of `reported_at`."}
        transcripts: {type: integer, description: The WebSocket transcripts that were given up.}
        returned: {type: boolean, description: "The node has returned with another disk, and only the loss of the former one was accepted."}
        reported_at: {type: integer, format: int64, description: "The time of the node's last report in Unix ms, or 0 if there is none."}
    Takeover:
      type: object
      required: [node, jobs]
      properties:
        move: {$ref: "#/components/schemas/RegionMove"}
        node: {type: string}
        jobs: {type: integer, description: Unfinished jobs and pending webhooks that this request has moved.}
    Replication:
      type: object
      required: [state, encrypted, jobs_without_copy, jobs_to_adopt, unreadable_copies]
      properties:
        state:
          type: string
          enum: [ok, unavailable, no_holder, full, replicas_behind, evicting, unverified, superseded]
          description: >-
            New jobs get a copy only while it is ok. With `no_holder`, no other member can hold copies. With `unavailable` or `full`, the holder or
            Valkey does not respond, or has no room. With `replicas_behind`, too few of Valkey's replicas confirm a write within a second. With
            `evicting`, Valkey's `maxmemory-policy` is not `noeviction`, and with `unverified`, the node may not run `INFO`. With `superseded`,
            another process has this node's ID.
        encrypted: {type: boolean, description: The node encrypts its copies in Valkey.}
        jobs_without_copy: {type: integer, description: Unfinished jobs and pending webhooks that exist only on this node's disk.}
        jobs_to_adopt: {type: integer, description: Copies that this node has yet to restore.}
        unreadable_copies: {type: integer, description: Copies that this node cannot decrypt or decode.}
        holder: {type: string, description: The member that has this node's copies. It is absent with Valkey.}
        wards: {type: array, items: {type: string}, description: The members whose copies this node has.}
        fenced: {type: boolean, description: "The node holds back its copied jobs, because others may have taken them over."}
    Cluster:
      type: object
      required: [self, members, nodes, algorithm, provider, state]
      properties:
        self: {$ref: "#/components/schemas/ClusterMember"}
        members: {type: integer}
        nodes: {type: array, items: {$ref: "#/components/schemas/ClusterMember"}}
        algorithm: {type: string}
        provider: {type: string}
        state: {type: string, description: The state of this node.}
        active_users: {type: integer}
        user_capacity: {type: integer}
        unsettled: {type: string, description: "Why the node has no view of the cluster, or why its peers reject it."}
        stale_since: {type: integer, format: int64}
        prune_ttl_seconds: {type: integer}
        pruned_members: {type: integer}
        pruned_ids: {type: array, items: {type: string}}
        differing_ids: {type: array, description: "The members whose routes, limits, API keys or tokens differ from this node's.", items: {type: string}}
        coordination_failures: {type: integer, format: int64}
    ClusterMember:
      type: object
      required: [id]
      properties:
        id: {type: string}
        address: {type: string}
        region: {type: string}
        state: {type: string, description: "`active`, `draining` or `offline`."}
        user_capacity: {type: integer}
        active_users: {type: integer}
        version: {type: string}
        protocol: {type: integer, description: The version of the protocol between nodes. A static member list has only the node's own.}
    Regions:
      type: object
      required: [self, provider, regions]
      properties:
        self: {type: string, description: The node's region.}
        provider: {type: string}
        regions: {type: array, items: {$ref: "#/components/schemas/Region"}}
        closed_gates: {type: array, items: {$ref: "#/components/schemas/ClosedGate"}}
        discovery_error: {type: string}
    Region:
      type: object
      required: [name, state, nodes, live_nodes, latency_ms, age_ms]
      properties:
        name: {type: string}
        state: {type: string, description: "`live`, `down` or `asleep`."}
        nodes: {type: integer}
        live_nodes: {type: integer}
        url: {type: string, description: The node that receives redirected requests.}
        latency_ms: {type: number, format: double}
        age_ms: {type: integer, format: int64}
        error: {type: string, description: Why the region is down.}
    ClosedGate:
      type: object
      description: A target whose requests are not redirected until the given time.
      required: [target, until]
      properties:
        target: {type: string}
        until: {type: integer, format: int64}
