# The entry points of protocols that have specifications of their own.
paths:
  /websocket:
    get:
      operationId: openWebSocket
      tags: [protocols]
      summary: Open a WebSocket session
      description: The request is an HTTP/1.1 WebSocket upgrade. `Authorization` goes to the backend.
      security:
        - headerToken: [api]
      parameters:
        - {name: session_id, in: query, required: true, description: At most 256 bytes., schema: {type: string}}
        - {name: after, in: query, description: The cursor to resume after., schema: {type: string, default: 0-0}}
        - {name: epoch, in: query, description: The epoch that the client last saw., schema: {type: string}}
        - {name: last, in: query, description: Replays at most this many of the newest messages. Not with `after` or `epoch`., schema: {type: integer, minimum: 0}}
        - {name: from, in: query, description: "Like `after`, but a cursor that is gone replays what is retained. Not with `after` or `epoch`.", schema: {type: string}}
        - {name: until, in: query, description: "Replays up to this cursor and closes, without a backend. Not with `after` or `epoch`.", schema: {type: string}}
        - {name: backend, in: query, description: "Makes the session an inbox, which only servers and jobs write to.", schema: {type: string, enum: [none]}}
        - {name: on_store_failure, in: query, description: Accepts an unrecorded session while the store is unavailable., schema: {type: string, enum: [relay]}}
        - {name: on_gap, in: query, description: Reports a replay gap on the socket instead of with 409., schema: {type: string, enum: [message]}}
        - {name: live, in: query, description: "Shows the session's live jobs, and allows the message `cancel`.", schema: {type: string, enum: ["true"]}}
        - {name: heartbeat, in: query, description: Asks for a heartbeat every 5 s., schema: {type: string, enum: ["true"]}}
        - {name: parts, in: query, description: Asks for long messages in parts., schema: {type: string, enum: ["true"]}}
        - {name: Sec-WebSocket-Protocol, in: header, required: true, schema: {type: string}, example: aqueduct.v1}
        - name: X-Aqueduct-Upstream-URL
          in: header
          description: The backend's `ws` or `wss` URL. Required unless the node has a default backend, or the session is an inbox.
          schema: {type: string}
        - name: X-Aqueduct-Upstream-Protocol
          in: header
          description: What the backend speaks. `raw` is any WebSocket server.
          schema: {type: string, enum: [aqueduct.v1, raw]}
      responses:
        "101": {description: The session is open and speaks the subprotocol `aqueduct.v1`.}
        "400": {$ref: "#/components/responses/Invalid"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409":
          description: The transcript cannot be replayed from the cursor.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/ReplayGap"}
        "426":
          description: The request is not a WebSocket upgrade.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
  /.well-known/l8:
    get:
      operationId: getL8Metadata
      tags: [protocols]
      summary: Get the node's L8 metadata and public key
      security: []
      responses:
        "200":
          description: The metadata.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/L8Metadata"}
  /l8/challenge:
    post:
      operationId: answerL8Challenge
      tags: [protocols]
      summary: Have the node sign an L8 challenge
      security: []
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/L8Challenge"}
      responses:
        "200":
          description: The node's signature.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/L8ChallengeResponse"}
        "400": {$ref: "#/components/responses/Invalid"}
  /l8-spec:
    get:
      operationId: getL8Spec
      tags: [protocols]
      summary: Read the L8 protocol
      security: []
      responses:
        "200":
          description: The specification.
          content:
            text/markdown:
              schema: {type: string}
  /mcp:
    post:
      operationId: callMCP
      tags: [protocols]
      summary: Call MCP tools over Streamable HTTP
      description: The route exists only with `AQUIFER_MCP_HTTP`. Use an MCP client.
      requestBody: &rpcRequest
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/JSONRPCRequest"}
      responses:
        "200": &rpcResponse
          description: A JSON-RPC response, or server-sent events that carry JSON-RPC messages.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/JSONRPCResponse"}
            text/event-stream:
              schema: {type: string}
        "202": {description: The node has accepted a notification.}
        default: &rpcError {description: The token check or the protocol's transport has rejected the request.}
  /:
    get:
      operationId: getRoot
      tags: [node]
      summary: Go to the web console
      security: []
      responses:
        "302": {description: A redirect to the console.}
    post:
      operationId: callA2A
      tags: [protocols]
      summary: Call the A2A agent
      description: The route exists only with `AQUIFER_ADAPTER=a2a`. Use an A2A client.
      requestBody: *rpcRequest
      responses:
        "200": *rpcResponse
        default: *rpcError
  /.well-known/agent-card.json:
    get:
      operationId: getAgentCard
      tags: [protocols]
      summary: Get the A2A agent card
      description: The route exists only with `AQUIFER_ADAPTER=a2a`.
      security: []
      responses:
        "200":
          description: An agent card, as the A2A specification defines it.
          content:
            application/json:
              schema: {type: object, additionalProperties: true}
        "404": {description: The adapter is off.}
components:
  schemas:
    ReplayGap:
      type: object
      required: [error, reason]
      properties:
        error: {type: string}
        reason: {type: string, enum: [replay_gap]}
        epoch: {type: string}
        oldest: {type: string, description: The cursor of the oldest retained entry.}
        newest: {type: string}
    L8Metadata:
      type: object
      required: [protocol_version, service_name, public_key, challenge_endpoint, supported_algorithms, capabilities]
      properties:
        protocol_version: {type: string}
        service_name: {type: string}
        public_key: {type: string, description: An Ed25519 key in base64.}
        challenge_endpoint: {type: string}
        supported_algorithms: {type: array, items: {type: string}}
        capabilities: {type: array, items: {type: string}}
        encryption_public_key: {type: string, description: An X25519 key in base64.}
        spec_url: {type: string}
    L8Challenge:
      type: object
      required: [challenge_id, nonce, timestamp, sender_public_key, signature]
      properties:
        challenge_id: {type: string}
        nonce: {type: string}
        timestamp: {type: integer, format: int64, description: Unix seconds.}
        sender_public_key: {type: string}
        signature: {type: string, description: "The sender's signature of `challenge_id:nonce`."}
    L8ChallengeResponse:
      type: object
      required: [challenge_id, nonce, receiver_signature, receiver_public_key]
      properties:
        challenge_id: {type: string}
        nonce: {type: string}
        receiver_signature: {type: string, description: "The node's signature of `challenge_id:nonce`."}
        receiver_public_key: {type: string}
    JSONRPCRequest:
      type: object
      required: [jsonrpc, method]
      properties:
        jsonrpc: {type: string, enum: ["2.0"]}
        id: {type: [string, integer], description: Absent in a notification.}
        method: {type: string}
        params: {type: object, additionalProperties: true}
    JSONRPCResponse:
      type: object
      required: [jsonrpc]
      properties:
        jsonrpc: {type: string, enum: ["2.0"]}
        id: {type: [string, number, "null"]}
        result: {description: The method's result.}
        error:
          type: object
          required: [code, message]
          properties:
            code: {type: integer}
            message: {type: string}
            data: {description: The details of the error.}
