# Waiting for many jobs.
paths:
  /jobs/wait:
    post:
      operationId: waitForJobs
      tags: [jobs]
      summary: Wait until some of up to 1,000 jobs have finished
      description: >-
        The response comes as soon as a job has finished or is unknown, and otherwise after the timeout, or after a second
        if a job is unavailable. It covers the cluster and the regions, and never replaces a webhook.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Wait"}
            example: {job_ids: [01a22bbc6d81c09be2a7730d5b1e4f90], timeout_ms: 0}
      responses:
        "200":
          description: What has finished. A job that the page does not name is unfinished, or did not fit.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/WaitPage"}
        "400": {$ref: "#/components/responses/Invalid"}
        "503": {$ref: "#/components/responses/Unavailable"}
        default: {$ref: "#/components/responses/Error"}
components:
  schemas:
    Wait:
      type: object
      required: [job_ids]
      additionalProperties: false
      properties:
        job_ids: {type: array, minItems: 1, maxItems: 1000, items: {type: string}}
        timeout_ms: {type: integer, minimum: 0, maximum: 60000, default: 25000}
    WaitPage:
      type: object
      required: [jobs, too_large, not_found, unavailable]
      properties:
        jobs:
          type: array
          description: Finished jobs with their results, in the order of the request, up to about 4 MiB.
          items: {$ref: "#/components/schemas/Job"}
        too_large:
          type: array
          description: The IDs of finished jobs that must be read singly. That usually means a result above 1 MiB.
          items: {type: string}
        not_found:
          type: array
          description: The IDs that are unknown, or another user's.
          items: {type: string}
        unavailable:
          type: object
          description: The reason for each ID whose node is away.
          additionalProperties: {type: string}
