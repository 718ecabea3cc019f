# Groups of jobs, and the results that a job after a group gets.
paths:
  /groups/{name}:
    get:
      operationId: getGroup
      tags: [jobs]
      summary: Count the members of a group
      description: It covers all regions, and gets 503 while a node or a region with members is absent.
      parameters:
        - {$ref: "#/components/parameters/GroupName"}
        - {$ref: "#/components/parameters/GroupUser"}
      responses:
        "200":
          description: The counts, which are zero for an unknown group.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/GroupCounts"}
              example: {group: q1, total: 30, queued: 13, completed: 16, failed: 1}
        "400": {$ref: "#/components/responses/Invalid"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
  /groups/{name}/cancel:
    post:
      operationId: cancelGroup
      tags: [jobs]
      summary: Cancel a group and the jobs after it
      description: >-
        It cancels the jobs after the group, through all later stages, and then the members. For an hour, a new job that names the group is
        accepted and cancelled at once. It is safe to repeat. Within that hour, the rerun of a member is cancelled too. A user can cancel 10,000
        groups in an hour through each node, and then gets 429.
      parameters:
        - {$ref: "#/components/parameters/GroupName"}
        - {$ref: "#/components/parameters/GroupUser"}
      responses:
        "200":
          description: The group is cancelled.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/GroupCancellation"}
              example: {group: q1, cancelled: 14}
        "400": {$ref: "#/components/responses/Invalid"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
webhooks:
  groupFinished:
    post:
      operationId: groupFinished
      tags: [jobs]
      summary: No member of a group is unfinished
      description: The node sends this to the `url` of a job with `after`, if the job is a POST without a body.
      security: []
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/GroupResults"}
            example:
              group: q1
              total: 1
              completed: 1
              failed: 0
              jobs:
                - job_id: 01a22bbc5920c09be2f05a94c5d3f7b1
                  idempotent_key: q1-search-1
                  status: completed
                  response_status: 200
                  body: pong
      responses:
        default: {description: "The response of the job's target, which the node treats as for any job."}
components:
  parameters:
    GroupName: {name: name, in: path, required: true, schema: {type: string, minLength: 1, maxLength: 256}}
    GroupUser:
      name: user_id
      in: query
      description: The user whose group it is. Required unless the request has a user token.
      schema: {type: string, minLength: 1}
    GroupFilter:
      name: group
      in: query
      description: Selects the members of this group and the jobs after it. It needs `user_id` or a user token.
      schema: {type: string, minLength: 1}
  schemas:
    GroupCounts:
      type: object
      required: [group, total, queued, completed, failed]
      properties:
        group: {type: string}
        total: {type: integer}
        queued: {type: integer, description: The members that wait or run.}
        completed: {type: integer}
        failed: {type: integer, description: Includes the cancelled members.}
        skipped:
          type: array
          description: The nodes and regions that do not respond, and are not known to have members.
          items: {type: string}
    GroupCancellation:
      type: object
      required: [group, cancelled]
      properties:
        group: {type: string}
        cancelled:
          type: integer
          description: The members and later jobs that this request has ended, on the nodes that have responded.
        skipped:
          type: array
          description: The nodes and regions that may still run jobs of the group, until they get its cancellation.
          items: {type: string}
    GroupResults:
      type: object
      required: [group, total, completed, failed, jobs]
      properties:
        group: {type: string}
        total: {type: integer}
        completed: {type: integer}
        failed: {type: integer}
        missing:
          type: integer
          description: >-
            The members that have expired, or were deleted or lost, since the job or its original was accepted. They count as failed, and `jobs`
            lacks them.
        skipped:
          type: array
          description: The nodes and regions that did not respond, and were not known to have members.
          items: {type: string}
        jobs:
          type: array
          description: The members, in the order of acceptance.
          items: {$ref: "#/components/schemas/MemberResult"}
    MemberResult:
      type: object
      required: [job_id, idempotent_key, status, body]
      properties:
        job_id: {$ref: "#/components/schemas/JobID"}
        idempotent_key: {type: string}
        status: {$ref: "#/components/schemas/JobStatus"}
        reason: {type: string, description: Why the job failed.}
        response_status: {type: integer, description: Absent if there was no response.}
        body: {type: string}
        body_encoding: {$ref: "#/components/schemas/BodyEncoding"}
        body_truncated: {type: boolean}
