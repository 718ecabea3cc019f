// Package webhook delivers job results to webhook receivers.
//
// A delivery is pending from the moment the job's outcome is stored until the delivery reaches a final state. The store records
// this, so deliveries survive a crash or restart, and a receiver gets each result at least once. Every attempt sends the same body
// and the same X-Aqueduct-Delivery-Id, which the receiver can use to detect duplicates.
// Only a redelivery after a success can have a shorter body, if the store no longer has the whole result.
//
// The response determines the outcome:
//
//   - 2xx: delivered.
//   - No response, 404, throttled or transient (408, 425, 429, 5xx): retried after the backoff or the delay that the receiver
//     requested. The job's webhook_max_retries, or else Policy.MaxAttempts, limits the attempts. After the last attempt the
//     delivery is failed, and an operator can redrive it.
//   - A failure with X-Aqueduct-No-Retry: true, or any other status: rejected and not retried. This includes 3xx. A redirect is not
//     followed, because the receiver that the client named has not accepted the result and the new location was never validated.
//   - An address that the egress guard blocks: failed without a retry.
//
// If the store fails, the Deliverer retries the write of the outcome with backoff and holds the receiver's concurrency slot
// meanwhile. A node that cannot record outcomes therefore stops delivering once its slots are full, and does not spin. If the
// process exits first, the delivery stays pending, and the next process repeats it with the same ID.
//
// A delivery to a WebSocket session is an append, which records a job's event once however often it is repeated.
// Those that fail for one cause wait together: see SessionWaits.
//
// HTTP transport, pacing and queueing belong to other packages.
//
// Deliveries that hang do not block a receiver's other users. If all that max_concurrent allows have gone unanswered
// for 10 s, the queue starts one more, for another user. After a 409, 423, 429 or 503 to that delivery, it starts no
// extra one for 10 minutes.
package webhook
