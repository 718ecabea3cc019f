// Package api implements the node's HTTP API. It is the only package that maps a fault to an HTTP status.
//
// A handler parses a request, makes a typed call and prints the result. Submissions go to intake, and requests about
// stored jobs to fleetjobs, which decides which nodes to ask and what an absent one means. No handler calls another,
// and the package stores nothing. A handler holds no concurrency slot, lock or queue position while it waits for a slow
// client.
//
//	POST /jobs                        submit a job: 201, or 200 for a duplicate idempotency key
//	POST /proxy                       try a target directly, and relay its response or stream the queued job
//	GET  /jobs                        list jobs, newest first
//	GET  /jobs/{id}                   get a job
//	GET  /jobs/{id}/stream            stream a job's events as server-sent events
//	GET  /results                     get the result for an idempotency key
//	GET  /results/call                get the result of a route's call by its headers
//	POST /jobs/{id}/redrive           run a finished job again: 201
//	POST /jobs/{id}/webhook/redrive   deliver a finished job's result again: 202
//	POST /jobs/{id}/webhook/cancel    drop a pending delivery: 200
//	GET  /batches, /batches/{id}      list and get batches; see package batchapi for the related routes
//	GET  /cluster/owner               get the node that owns a user's jobs
//	POST /cluster/takeover/{node}     move the jobs of a dead node to the other nodes
//	POST /regions/{region}/drain      move the jobs of a region to another; also resume and takeover
//	GET  /.well-known/l8, /l8-spec    get the node's L8 metadata, and the protocol
//	POST /l8/challenge                sign an L8 challenge
//	GET  /health, /ready, /metrics
//
// A submission is checked in a fixed order: body size, memory for the body, syntax, draining, fields, idempotency key,
// request schema, admission.
//
// Responses are JSON objects that end with a newline. An error response has an "error" field and names the limit that was
// hit, if any. The statuses are:
//
//	kind         status  other fields and headers
//	invalid      400
//	too_large    413     limit_reason, limit, limit_bytes; the connection closes
//	not_found    404
//	conflict     409
//	mismatch     422
//	overloaded   429     limit_reason, limit, current; Retry-After
//	draining     503     Retry-After, X-Aqueduct-Node-State; the connection closes
//	unavailable  503     Retry-After
//	internal     500     none; the cause is only logged
//
// If a direct-only /proxy request cannot be served directly, the response is 503 with reason and upstream_status.
//
// A streamed or relayed result counts as delivered once the client's TCP stack has acknowledged it; see package socket. A
// result that fits in the client's receive buffer may therefore count as delivered although the client never read it. The
// client can still fetch the stored result.
package api
