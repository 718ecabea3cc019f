# Reloading the configuration.
paths:
  /reload:
    post:
      operationId: reload
      tags: [node]
      summary: Reload this node's YAML file, TLS certificate, certificate authorities and token files
      description: >-
        The other nodes of a cluster do not reload. The request acts like `SIGHUP`, except that its rejection of a file is final. After `SIGHUP`,
        the node goes on checking a file's new backends, and applies the file once one works or the old ones fail. The metric
        `aquifer_reload_failed` is 1 until then.
      security: [{bearerToken: [admin]}, {headerToken: [admin]}]
      parameters:
        - {name: force, in: query, description: Apply a file that leaves a working route without a working backend., schema: {type: boolean}}
      responses:
        "200":
          description: The node has accepted every file.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Reloaded"}
        "422":
          description: The node has no file, or a file is invalid. The node keeps that file's previous contents, and applies the others.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        default: {$ref: "#/components/responses/Error"}
  /fleet/reload:
    post:
      operationId: reloadFleet
      tags: [node]
      summary: Make every node of every region reload its own files
      security: [{bearerToken: [admin]}, {headerToken: [admin]}]
      parameters:
        - {name: force, in: query, description: Apply a file that leaves a working route without a working backend., schema: {type: boolean}}
      responses:
        "200":
          description: The outcome on each node, even if some have failed.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/FleetReload"}
        default: {$ref: "#/components/responses/Error"}
components:
  schemas:
    FleetReload:
      type: object
      required: [nodes]
      properties:
        nodes: {type: array, items: {$ref: "#/components/schemas/NodeReload"}}
    NodeReload:
      type: object
      properties:
        region: {type: string}
        node: {type: string, description: Absent if the entry stands for nodes that were not reached and whose IDs are unknown.}
        sources: {type: array, items: {type: string}}
        warnings: {type: array, items: {type: string}}
        error: {type: string, description: Present unless the node has confirmed that it accepts all its files.}
    Reloaded:
      type: object
      required: [node, sources]
      properties:
        node: {type: string, description: The ID of the node.}
        sources:
          type: array
          description: What the node has read. `config` is the YAML file.
          items: {type: string, enum: [certificate, authorities, tokens, peer_secret, config]}
        warnings:
          type: array
          description: Likely mistakes in the files.
          items: {type: string}
