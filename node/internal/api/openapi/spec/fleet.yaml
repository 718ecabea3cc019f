# The state of all regions and nodes.
paths:
  /fleet:
    get:
      operationId: getFleet
      tags: [node]
      summary: Get the state and the load of every region and node
      description: The node asks the other nodes, and waits for them for up to 2.5 seconds.
      responses:
        "200":
          description: The regions, ordered by name.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Fleet"}
        "404": {$ref: "#/components/responses/NotFound"}
        default: {$ref: "#/components/responses/Error"}
  /fleet/health:
    get:
      operationId: getFleetHealth
      tags: [node]
      summary: Get what is wrong in any region or node
      description: >-
        The node asks the other nodes, and responds within 4 seconds. It needs neither regions nor a cluster. It names ten hosts that are down, and
        ten notices of each kind. A target without work never counts as down. A lost node is reported for 24 hours, unless
        `AQUIFER_CLUSTER_MEMBERS` lists it.
      parameters:
        - name: scope
          in: query
          description: The nodes whose outages, overrides and undelivered webhooks count. All else always covers the fleet.
          schema: {type: string, enum: [node, region, fleet, cluster], default: fleet}
      responses:
        "200":
          description: The findings and the nodes, with or without faults.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/FleetHealth"}
        "400": {$ref: "#/components/responses/Invalid"}
        default: {$ref: "#/components/responses/Error"}
components:
  schemas:
    FleetHealth:
      type: object
      required: [seen_from, faults, notices, regions]
      properties:
        seen_from: {type: string, description: The ID of the node that responds.}
        faults: {type: array, items: {type: string}, description: What is wrong and what to do. The wording may change.}
        notices: {type: array, items: {type: string}, description: States that may be intended.}
        outages: {type: array, items: {type: string}, description: The first ten of `down_hosts` as sentences.}
        route_problems:
          type: array
          items: {$ref: "#/components/schemas/RouteProblem"}
          description: The routes that are down, failing or overloaded. The first two kinds are also in `faults`.
        down_elsewhere: {type: array, items: {type: string}, description: The hosts that are down only for nodes outside the scope.}
        down_hosts:
          type: array
          items: {$ref: "#/components/schemas/DownHost"}
          description: The targets and receivers for which work waits, the one with the most first. Each host appears once.
        notice_details: {type: array, items: {$ref: "#/components/schemas/Notice"}, description: One for each of `notices`.}
        regions: {type: array, items: {$ref: "#/components/schemas/FleetHealthRegion"}}
    RouteProblem:
      type: object
      required: [kind, route, nodes, text]
      properties:
        kind: {type: string, description: "`down`, `failing` or `overloaded`."}
        route: {type: string}
        region: {type: string}
        nodes: {type: array, items: {type: string}}
        text: {type: string, description: "The place, the cause and the remedy. It names the top client only to an admin."}
    DownHost:
      type: object
      required: [host, target, jobs, webhooks, since, until, nodes]
      properties:
        host: {type: string, description: As filters and overrides name it.}
        target: {type: string, description: "`scheme://host[:port]`, or `pool:ID`."}
        jobs: {type: integer, description: The jobs that wait at all of `nodes`.}
        webhooks: {type: integer, description: The webhooks that wait there. A pause does not stop them.}
        partial: {type: boolean, description: "Only a path is down, and the rest of the host works."}
        routes: {type: array, items: {type: string}, description: The routes to the host.}
        local: {type: boolean, description: "The host is another server at each node, so a pause covers only the node that gets it."}
        paused: {type: boolean, description: "Only paused jobs wait, so nothing fails at `until`."}
        since: {type: integer, format: int64, description: "When the first node found it down, in Unix ms."}
        until: {type: integer, format: int64, description: When the first work begins to fail.}
        error: {type: string, description: The last error at the node with the most waiting work.}
        nodes: {type: array, items: {type: string}}
    Notice:
      type: object
      required: [kind, text]
      properties:
        kind: {type: string, description: "`paused`, `limited`, `rejected`, `failed`, `region`, `node` or `other`."}
        subject: {type: string, description: "A host, a backend, a receiver, a region or a node."}
        route: {type: string, description: "The route of a paused backend, or `pool@ID`."}
        nodes: {type: array, items: {type: string}, description: The nodes that have the override or the undelivered webhooks.}
        at: {type: integer, format: int64, description: "When the latest of those began, in Unix ms."}
        limits: {type: string, description: "The limits of an override, such as `rps 5`."}
        command: {type: string, description: The command that ends the state.}
        scope: {type: string, description: "The command's scope: `node`, `region` or `fleet`. Absent if it has none, or must go to other nodes."}
        text: {type: string}
    FleetHealthRegion:
      type: object
      required: [name, state, nodes]
      properties:
        name: {type: string, description: Empty without regions.}
        state:
          type: string
          description: >-
            `live`, `drained`, `asleep`, `lost` or `unknown`. A region is `asleep` if its nodes were shut down, which is a fault only if they left
            jobs. It is `lost` if they have crashed or cannot be reached.
        nodes: {type: array, items: {$ref: "#/components/schemas/FleetHealthNode"}}
    FleetHealthNode:
      type: object
      required: [id, state]
      properties:
        id: {type: string}
        state: {type: string, description: "`live`, `unready`, `draining`, `drained`, `stopped`, `down` or `unknown`."}
        version: {type: string}
        jobs: {type: integer, description: The last known number of unfinished jobs and pending webhooks.}
        has_lost_disk: {type: boolean, description: "It has returned with another disk, and an operator has yet to accept the loss."}
        held_jobs: {type: integer, description: "The jobs of its store's former node, which wait to be adopted or dropped."}
        copies:
          type: object
          description: As `replication` in `GET /health`. Absent if the node does not respond, or keeps no copies.
          required: [state, jobs_without_copy]
          properties:
            state: {type: string}
            holder: {type: string}
            jobs_without_copy: {type: integer}
    Fleet:
      type: object
      required: [self, regions]
      properties:
        self: {type: string, description: The region of the node that responds.}
        regions: {type: array, items: {$ref: "#/components/schemas/FleetRegion"}}
    FleetRegion:
      type: object
      required: [name, state, nodes]
      properties:
        name: {type: string}
        state: {type: string, description: "`live`, `down` or `asleep`."}
        nodes: {type: array, items: {$ref: "#/components/schemas/FleetNode"}, description: Empty if the region has not reported.}
        error: {type: string, description: Why the region has not reported.}
    FleetNode:
      type: object
      required: [id, state]
      properties:
        id: {type: string}
        state: {type: string, description: "`live`, `draining` or `down`."}
        load: {$ref: "#/components/schemas/FleetLoad"}
        error: {type: string, description: Why the node has not reported its load.}
    FleetLoad:
      type: object
      required: [time, started_at, accepted, backlog, websockets, routes, peers]
      properties:
        time: {type: integer, format: int64, description: "When the node read its counters, in Unix ms."}
        started_at: {type: integer, format: int64, description: When the counters were zero.}
        accepted: {type: integer, format: int64, description: "Jobs and calls, including those from other regions."}
        backlog: {type: integer}
        websockets: {type: integer, description: WebSocket sessions with a connection to their backend.}
        routes: {type: array, items: {$ref: "#/components/schemas/FleetRoute"}}
        peers: {type: array, items: {$ref: "#/components/schemas/FleetPeer"}}
    FleetRoute:
      type: object
      description: A route that has backends in the node's region.
      required: [name, backends, healthy]
      properties:
        name: {type: string}
        backends: {type: integer}
        healthy: {type: integer}
    FleetPeer:
      type: object
      description: The node's view of another region.
      required: [region, state, nodes, latency_ms, sent]
      properties:
        region: {type: string}
        state: {type: string, description: "`live`, `down` or `asleep`."}
        nodes: {type: integer, description: "The discovered nodes, live or not."}
        latency_ms: {type: number, format: double}
        sent: {type: integer, format: int64, description: Calls of routes and /proxy requests that the region has taken from the node.}
