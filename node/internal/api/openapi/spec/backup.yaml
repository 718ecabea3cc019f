# Backups.
paths:
  /backup:
    get:
      operationId: getBackup
      tags: [node]
      summary: Download a backup of this node
      description: >-
        A backup holds credentials, so a node without `AQUIFER_ADMIN_TOKENS` responds with 403. A shutdown aborts the backup, and so does a client
        that stalls for a minute.
      security: [{bearerToken: [admin]}, {headerToken: [admin]}]
      responses:
        "200":
          description: The archive that `aquifer restore` reads.
          content:
            application/x-tar:
              schema: {type: string, format: binary}
        "409":
          description: Another backup of this node is running.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        default: {$ref: "#/components/responses/Error"}
