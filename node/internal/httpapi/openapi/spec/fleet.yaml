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
      description: The node asks the other nodes, and responds within 4 seconds. It needs neither regions nor a cluster.
      responses:
        "200":
          description: The findings and the nodes, with or without faults.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/FleetHealth"}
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
        outages: {type: array, items: {type: string}, description: The targets and receivers that are down while work waits for them.}
        regions: {type: array, items: {$ref: "#/components/schemas/FleetHealthRegion"}}
    FleetHealthRegion:
      type: object
      required: [name, state, nodes]
      properties:
        name: {type: string, description: Empty without regions.}
        state: {type: string, description: "`live`, `drained`, `asleep`, `lost` or `unknown`."}
        nodes: {type: array, items: {$ref: "#/components/schemas/FleetHealthNode"}}
    FleetHealthNode:
      type: object
      required: [id, state]
      properties:
        id: {type: string}
        state: {type: string, description: "`live`, `unready`, `draining`, `drained`, `stopped`, `down` or `unknown`."}
        version: {type: string}
        jobs: {type: integer, description: The last known number of unfinished jobs and pending webhooks.}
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
        error: {type: string, description: Why the region has not reported. A live region of an older release has neither nodes nor an error.}
    FleetNode:
      type: object
      required: [id, state]
      properties:
        id: {type: string}
        state: {type: string, description: "`live`, `draining` or `down`."}
        load: {$ref: "#/components/schemas/FleetLoad"}
        error: {type: string, description: Why the node has not reported its load. A node of an older release has neither a load nor an error.}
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
