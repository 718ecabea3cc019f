// Package proxy makes a direct attempt for a client that waits on an open connection, and queues the job if that attempt fails.
//
// A proxied request is an ordinary job. It is stored before it is sent, and its result is recorded before the client has the
// whole response, so neither a crash nor a disconnect loses it. The queue decides whether a direct attempt may start, and
// the worker classifies its outcome. This package decides whether the client gets the response or the
// job's events. It does not serve named routes (/via), and it is no forward proxy; for those see docs/guides/routes.md and package egress.
//
// A direct attempt waits for its host's limits ahead of the queued jobs, for at most the direct attempt's timeout. The
// job is queued without an attempt, with the reason domain_degraded, if the target:
//
//   - is paused, or has had no room for that time;
//   - already has jobs waiting, and no limit in its entry;
//   - has an open circuit breaker;
//   - has asked in a response header for a limit that the attempt would exceed.
//
// If no headers arrive in time, a request that is idempotent or not yet sent is cancelled, and queued or redirected. A
// POST or PATCH that was already sent continues until the job's timeout, and fails without a retry if no response
// comes. A queued job is held for a target that is down like any other, and its client waits as long.
//
// The webhook of a relayed result becomes pending when the result is recorded, but is held back while the client reads. If
// the client receives the whole response, the webhook is not sent. If the client disconnects first, it is.
//
// A broken response can be retried only while the client has received none of it, so forwarding starts as late as is
// practical:
//
//   - With a Content-Length of up to 64 KiB: when the body is complete, or when the direct attempt's timeout ends.
//   - With a larger Content-Length: at once.
//   - For a success without Content-Length: after 10 ms.
//   - For a model's stream: at the model's first output.
//
// A client that takes more than 10 s to read 64 KiB is disconnected.
package proxy
