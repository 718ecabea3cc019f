package job

// WebhookState is the status of the webhook delivery of a job's result.
type WebhookState string

// The states of a delivery.
const (
	WebhookNone      WebhookState = "none"      // the job has not ended, or has no webhook
	WebhookPending   WebhookState = "pending"   // not delivered yet; attempts continue
	WebhookDelivered WebhookState = "delivered" // the receiver accepted it
	WebhookRejected  WebhookState = "rejected"  // the receiver rejected it permanently
	WebhookFailed    WebhookState = "failed"    // every attempt failed, or it was dropped; it can be redriven
	WebhookSkipped   WebhookState = "skipped"   // a client already got the result, from a stream or in a response
)

// Settled reports whether the state is final.
func (w WebhookState) Settled() bool {
	return w == WebhookDelivered || w == WebhookRejected || w == WebhookFailed || w == WebhookSkipped
}

// Owable reports whether the delivery can be redriven, that is, whether it was rejected or failed.
func (w WebhookState) Owable() bool { return w == WebhookRejected || w == WebhookFailed }

// WebhookStates lists every state.
func WebhookStates() []WebhookState {
	return []WebhookState{
		WebhookNone, WebhookPending, WebhookDelivered, WebhookRejected, WebhookFailed, WebhookSkipped,
	}
}

// Webhook is the delivery of a job's result. It is zero until the job ends, and stays zero if the job has no webhook.
type Webhook struct {
	State       WebhookState `cbor:"1,keyasint"`           // empty means WebhookNone
	Attempts    int          `cbor:"2,keyasint,omitempty"` // attempts made so far
	LastStatus  int          `cbor:"3,keyasint,omitempty"` // the receiver's last HTTP status; 0 for no response
	DeliveredAt int64        `cbor:"4,keyasint,omitempty"` // Unix ms
	LastError   ErrorClass   `cbor:"5,keyasint,omitempty"` // why the last attempt got no response
	// Order and DueAt are the delivery's sequence number in its queue and its next retry time, as in State.
	Order Order `cbor:"6,keyasint,omitempty"`
	DueAt int64 `cbor:"7,keyasint,omitempty"`
	// LastLocation is where the last attempt was redirected to, without credentials and query.
	LastLocation string `cbor:"8,keyasint,omitempty"`
	// Uncharged is the number of attempts that have used no retry, such as those that did not connect during an outage.
	Uncharged int `cbor:"20,keyasint,omitempty"`
	// DownSince is the start of the receiver's outage in which the last attempt failed, in Unix ms, or 0.
	DownSince int64 `cbor:"21,keyasint,omitempty"`
	// FailedAt is when the delivery failed or was rejected, in Unix ms, or 0 if that is unknown. The store sets it.
	FailedAt int64 `cbor:"9,keyasint,omitempty"`
}

// Phase returns the state, WebhookNone for the zero Webhook.
func (w Webhook) Phase() WebhookState {
	if w.State == "" {
		return WebhookNone
	}
	return w.State
}
