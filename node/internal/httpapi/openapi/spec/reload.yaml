# Reloading the configuration.
paths:
  /reload:
    post:
      operationId: reload
      tags: [node]
      summary: Reload this node's YAML file, TLS certificate and token files
      description: The same as `SIGHUP`. The other nodes of a cluster do not reload.
      security: [{bearerToken: [admin]}, {headerToken: [admin]}]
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
components:
  schemas:
    Reloaded:
      type: object
      required: [node, sources]
      properties:
        node: {type: string, description: The ID of the node.}
        sources:
          type: array
          description: What the node has read. `config` is the YAML file.
          items: {type: string, enum: [certificate, tokens, config]}
        warnings:
          type: array
          description: Likely mistakes in the files.
          items: {type: string}
