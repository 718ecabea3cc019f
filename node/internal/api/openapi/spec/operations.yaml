paths:
  /operations:
    get:
      operationId: listOperations
      tags: [jobs]
      summary: List the cancellations and deletions that are stored for absent nodes
      security:
        - bearerToken: [admin]
        - headerToken: [admin]
      parameters:
        - {$ref: "#/components/parameters/Cursor"}
        - {name: limit, in: query, description: The size of a page., schema: {type: integer, minimum: 1, maximum: 200, default: 50}}
      responses:
        "200":
          description: One page of operations, newest first.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/OperationPage"}
        "400": {$ref: "#/components/responses/Invalid"}
        default: {$ref: "#/components/responses/Error"}
  /operations/{id}:
    delete:
      operationId: withdrawOperation
      tags: [jobs]
      summary: Keep a stored operation from the nodes that have not applied it yet
      description: It undoes nothing. A repeat has the same result.
      security:
        - bearerToken: [admin]
        - headerToken: [admin]
      parameters:
        - {name: id, in: path, required: true, schema: {type: string, minLength: 1}}
      responses:
        "200":
          description: The operation is withdrawn.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Withdrawal"}
        "404": {$ref: "#/components/responses/NotFound"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
components:
  schemas:
    StoredAs:
      type: string
      description: The ID under which the change is stored for the nodes that it has not reached. Only a last page has it.
    MayStillRun:
      type: boolean
      description: Present if a node that was not reached may still run or show matching jobs.
    OperationPage:
      type: object
      required: [operations]
      properties:
        operations: {type: array, items: {$ref: "#/components/schemas/Operation"}}
        next_cursor: {type: string, description: Absent on the last page.}
    Operation:
      type: object
      required: [operation_id, action, scope, created_at, expires_at, waits_for]
      properties:
        operation_id: {type: string}
        action: {type: string, enum: [cancel, drop_webhooks, delete, delete_user]}
        user_id: {type: string}
        host: {type: string, description: Of a deleted user.}
        job_id: {$ref: "#/components/schemas/JobID"}
        filter: {type: string, description: The filter as a query string.}
        scope: {type: string, enum: [region, fleet]}
        region: {type: string, description: Where the request was made.}
        created_at: {type: integer, format: int64, description: It spares later jobs. In Unix ms.}
        expires_at: {type: integer, format: int64, description: "By default, an operation is kept for 45 days, which is the longest life of a job without `execute_before`."}
        waits_for: {type: array, items: {type: string}, description: "The nodes that it has missed, and that have not applied it since."}
    Withdrawal:
      type: object
      required: [operation_id, missing_nodes]
      properties:
        operation_id: {type: string}
        missing_nodes: {type: array, items: {type: string}, description: The nodes and regions that have not confirmed the withdrawal.}
