// The JSON of the job API, under the node's field names. Times are Unix milliseconds.

export type JobStatus = "queued" | "completed" | "failed";

/** A job to submit. It needs exactly one of `url` and `pool_id`. */
export interface Submission {
  /** Required unless the client has a user token. */
  user_id?: string | number;
  /** The node keeps one job for each user and key, so a submission is safe to repeat. */
  idempotent_key: string | number;
  idempotency_scope?: "user" | "shared";
  method: string;
  url?: string;
  pool_id?: string;
  headers?: Record<string, string | number | boolean>;
  /** A string is sent byte for byte, and an object or array as JSON. */
  body?: string | object;
  /** A binary body, instead of `body`. */
  body_base64?: string;
  webhook_url?: string;
  /** Sent with each delivery of the webhook. */
  webhook_headers?: Record<string, string | number | boolean>;
  /** 0 to 100, or -1 to retry until the job's deadline. */
  max_retries?: number;
  /** 0 to 100, or -1 to retry for 24 hours. */
  webhook_max_retries?: number;
  /** The timeout of one attempt, or 0 for none. */
  timeout_ms?: number;
  /** What an attempt uses of the target's cost budget. */
  cost?: number;
  /** The order among the tenant's waiting jobs for the target. */
  priority?: "high" | "normal" | "low";
  /** The user's jobs with the same order key run one at a time, in order. Await each submission, or use one batch. */
  order_key?: string | number;
  /** Makes the job a member of the user's group of that name. */
  group?: string | number;
  /** The job waits for that group's members, so submit those first. A POST without a body gets `GroupResults`. */
  after?: string | number;
  execute_before?: number;
  execute_after?: number;
  delay_ms?: number;
  /** Lets `Client.response` read the target's response as it arrives. */
  stream_response?: boolean;
}

/** Selects the jobs to list, cancel or redrive. The node rejects a field that is present but undefined or empty. */
export interface JobFilter {
  user_id?: string | number;
  status?: JobStatus;
  /** `host` or `host:port`, as in the URL. */
  target?: string;
  /** The status of the latest response, such as 401, or its class, such as "4xx". */
  response_status?: number | string;
  /** A prefix of the failure reason. */
  reason?: string;
  /** A prefix of the idempotency key. */
  key_prefix?: string;
  order_key?: string | number;
  /** Selects a group's members and the jobs after it. It needs `user_id` or a user token. */
  group?: string | number;
  /** With "pending", a cancellation drops webhooks instead. */
  webhook?: WebhookStatus["state"];
  /** `host` or `host:port`, as in the webhook URL. */
  receiver?: string;
  /** Bounds of the time at which a job finished or, while it is unfinished, was accepted. */
  since?: number;
  until?: number;
  /** The default is "region", which "cluster" also means. */
  scope?: "node" | "region" | "fleet" | "cluster";
  /** The size of a page. */
  limit?: number;
}

/** The headers that a redrive sets in the new job. Each replaces the header of the same name. */
export type HeaderChanges = Pick<Submission, "headers" | "webhook_headers">;

/** The node's response to a submission. */
export interface Receipt {
  job_id: string;
  status: JobStatus;
  /** The key belongs to an earlier job, which `job_id` identifies. */
  duplicate?: boolean;
  /** The earlier job has a different request. */
  payload_mismatch?: boolean;
  /** The earlier job has run, and the node has deleted it for room. */
  job_gone?: boolean;
  result_key?: string;
  redrive_of?: string;
  result?: Result;
  /** Likely mistakes in the submission. */
  warnings?: string[];
}

/** A stored job. Secrets in its URLs and headers are redacted. */
export interface Job {
  /** Only `map` sets it, as in a `Receipt`. The job then has only `job_id`, `status`, `user_id` and `idempotent_key`. */
  job_gone?: boolean;
  job_id: string;
  status: JobStatus;
  user_id: string;
  idempotent_key?: string;
  url: string;
  pool_id?: string;
  method: string;
  headers?: Record<string, string>;
  webhook_url: string;
  webhook_headers?: Record<string, string>;
  created_at: number;
  /** The deadline that the client set, or 0. */
  execute_before: number;
  execute_after?: number;
  max_retries: number;
  webhook_max_retries?: number;
  timeout_ms?: number;
  cost?: number;
  /** Absent for normal. */
  priority?: "high" | "low";
  order_key?: string;
  group?: string;
  /** The group that the job waits for. */
  after?: string;
  /** Why the job failed. */
  reason?: string;
  redrive_of?: string;
  redriven_as?: string;
  batch_id?: string;
  /** `max_retries` is set in the target's entry, not by the job. */
  retries_from_target?: boolean;
  /** The URL that gave the result, if the node followed a redirect. */
  final_url?: string;
  /** The route through which the call arrived, and the model that it names. */
  route?: string;
  model?: string;
  /** The request was not stored, so the job cannot be redriven. */
  request_withheld?: boolean;
  /** The status and the duration of the latest attempt that has ended. */
  response_status?: number;
  duration_ms?: number;
  webhook: WebhookStatus;
  /** The time since the job was accepted, divided into waiting and running. */
  progress?: {
    phase: "waiting" | "running" | "finished";
    elapsed_ms: number;
    wait_ms: number;
    run_ms: number;
    wait_reason?: string;
    backend?: string;
  };
  /** Why the job is not running. `waits_for` is the ID of the first unfinished job with its order key. */
  waiting?: { for: string; since: number; position?: number; eta_ms?: number; waits_for?: string };
  attempts?: Attempt[];
  /** Present once the job has finished. */
  result?: Result;
}

export interface WebhookStatus {
  state: "none" | "pending" | "delivered" | "rejected" | "failed" | "skipped";
  attempts: number;
  last_status: number;
  last_error?: string;
  last_location?: string;
  delivered_at?: number;
}

/** One request to the target. */
export interface Attempt {
  number: number;
  started_at: number;
  duration_ms: number;
  /** 0 if there was no response. */
  response_status: number;
  error?: string;
  late?: boolean;
  /** The attempt failed and the target may have read the request. */
  maybe_executed?: boolean;
  retry_after?: string;
  retry_wait_ms?: number;
  member_id?: string;
  input_tokens?: number;
  output_tokens?: number;
}

/** The stored part of the target's final response. */
export interface Result {
  /** 0 if there was no response. */
  response_status: number;
  content_type: string;
  headers?: Record<string, string>;
  body: string;
  /** Present if the body is not UTF-8. */
  body_encoding?: "base64";
  body_truncated: boolean;
  /** The text of a compressed body, up to 1 MiB. */
  decoded_body?: string;
  decoded_truncated?: boolean;
}

/** A job that got a response that is not retried, such as 200 or 404. */
export interface Completed {
  job_id: string;
  response_status: number;
  response_headers?: Record<string, string>;
  body: string;
  /** Present if the body is not UTF-8. */
  body_encoding?: "base64";
  body_truncated?: boolean;
}

/** A failed job. The response's fields are absent if the node ended the job, for example at its deadline. */
export interface Failed extends Partial<Completed> {
  job_id: string;
  reason: string;
  attempts?: number;
}

/** How a job ended. This is also the body of a webhook. */
export type Outcome = ({ status: "completed" } & Completed) | ({ status: "failed" } & Failed);

/** The members of a group by their status. `failed` includes the cancelled ones. */
export interface GroupCounts {
  group: string;
  total: number;
  queued: number;
  completed: number;
  failed: number;
  /** The nodes and regions that do not respond, and are not known to have members. */
  skipped?: string[];
}

export interface GroupCancellation {
  group: string;
  /** The members and later jobs that this request has ended, on the nodes that have responded. */
  cancelled: number;
  /** The nodes and regions that may still run jobs of the group, until they get its cancellation. */
  skipped?: string[];
}

/** The body that the target of a job with `after` gets, if the job is a POST without a body of its own. */
export interface GroupResults extends Omit<GroupCounts, "queued"> {
  /** The members that were deleted or lost while the job waited. They count as failed, and `jobs` lacks them. */
  missing?: number;
  /** In the order of acceptance. */
  jobs: MemberResult[];
}

/** How a member of a group ended. */
export interface MemberResult {
  job_id: string;
  idempotent_key: string;
  status: "completed" | "failed";
  /** Why the job failed. */
  reason?: string;
  /** Absent if there was no response. */
  response_status?: number;
  body: string;
  /** Present if the body is not UTF-8. */
  body_encoding?: "base64";
  body_truncated?: boolean;
}

interface EventData {
  proxy_fallback: { job_id: string; reason: string; upstream_status?: number };
  queued: { job_id: string; status: JobStatus };
  position: { job_id: string; position: number; eta_ms?: number };
  dispatching: { job_id: string; attempt: number };
  retrying: {
    job_id: string;
    attempt: number;
    max_retries: number;
    reason: string;
    response_status: number;
    retry_at: number;
  };
  completed: Completed;
  failed: Failed;
  /** Events are missing. The stream continues with the event whose ID is `oldest`. */
  gap: { oldest: number; reason: string };
}

/** One event of a job's stream. A later release of the node may add events. */
export type JobEvent = {
  [Name in keyof EventData]: { id: string; event: Name; data: EventData[Name] };
}[keyof EventData];

/** What the deletion of a user has removed. */
export interface UserDeletion {
  user_id: string;
  /** The counts by kind, such as `jobs` and `sessions`. */
  removed: Record<string, number>;
  /** Set if the deletion is stored for stopped nodes. */
  operation_id?: string;
}
