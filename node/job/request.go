package job

import (
	"github.com/aquifer-fleet/aquifer/internal/kinds"
)

// Request is a client's job request, validated and in canonical form. Decode creates it.
type Request struct {
	UserID  string `cbor:"1,keyasint"`
	KeyName string `cbor:"2,keyasint"` // idempotent_key
	Scope   Scope  `cbor:"3,keyasint,omitempty"`
	URL     string `cbor:"4,keyasint,omitempty"` // absolute http or https; for a pool job empty, or the path and query of a route's call
	PoolID  string `cbor:"5,keyasint,omitempty"`
	Method  string `cbor:"6,keyasint"` // upper case
	// Headers are sent to the target. They are sorted by name, and each name occurs once.
	Headers    []Header `cbor:"7,keyasint,omitempty"`
	Body       []byte   `cbor:"8,keyasint,omitempty"` // byte for byte as sent; empty means no body at all
	WebhookURL string   `cbor:"9,keyasint"`           // empty if the job has no webhook; see ToSession
	// WebhookHeaders are sent with each delivery of the webhook. They are sorted like Headers.
	WebhookHeaders []Header `cbor:"40,keyasint,omitempty"`
	// ExecuteBefore is the deadline for sending the request, in Unix ms, or 0 for no deadline.
	ExecuteBefore int64 `cbor:"10,keyasint,omitempty"`
	MaxRetries    int   `cbor:"11,keyasint"` // -1: until success, bounded by the deadline
	// TimeoutMS limits one attempt, in ms. 0 means no limit, and UnsetTimeout means the timeout configured for the target.
	TimeoutMS int64 `cbor:"12,keyasint"`
	// WebhookMaxRetries is nil if the client did not set it. With -1, the webhook is retried for 24 hours.
	WebhookMaxRetries *int `cbor:"14,keyasint,omitempty"`
	// ExecuteAfter is the earliest time for sending the request, in Unix ms, or 0 for no delay.
	ExecuteAfter int64 `cbor:"15,keyasint,omitempty"`
	// DelayMS is the delay from the job's acceptance, in ms. ResolveDelay converts it to ExecuteAfter, so it is not stored.
	DelayMS int64 `cbor:"-"`
	// Cost is what an attempt uses of the target's cost budget. It is 0 if the client did not set it.
	Cost float64 `cbor:"17,keyasint,omitzero"`
	// OrderKey makes the user's jobs with the same value run one at a time, in the order of acceptance. It may be empty.
	OrderKey string `cbor:"42,keyasint,omitempty"`
	// Group names the user's group of which the job is a member. It may be empty.
	Group string `cbor:"45,keyasint,omitempty"`
	// After names the user's group whose members must have ended before the job starts. It may be empty.
	After string `cbor:"46,keyasint,omitempty"`
	// Route is the name of the route through which the request arrived, or empty. The node adds no headers to such a request.
	Route string `cbor:"19,keyasint,omitempty"`
	// Relayed is set if the client of the route waits for the response. The node then retries only what the target has not executed.
	Relayed bool `cbor:"20,keyasint,omitempty"`
	// Attached is set for a relayed request without an idempotency key. The job is cancelled when the client's connection ends.
	Attached bool `cbor:"21,keyasint,omitempty"`
	// Web marks a web request: a plain call to a route's own port or to a route with api: http. It is in no store, and the goroutine of
	// its client's connection makes its attempts. A web request is also Attached.
	Web bool `cbor:"-"`
	// Confined is set for the job of a user token. Neither it nor its webhook reaches a backend of a route with users or isolate_users.
	Confined bool `cbor:"41,keyasint,omitempty"`
	// PublicOnly is set with Confined, but not in a job that v0.12.0 or an earlier release has accepted. The job and its
	// webhook reach no private address, except for the members of its pool.
	PublicOnly bool `cbor:"43,keyasint,omitempty"`
	// Call is set for a request that has arrived through a route of this node. A handoff drops it unless the job has ended, and
	// the receiver derives it again.
	Call *Call `cbor:"27,keyasint,omitempty"`
	// DefaultRetries is set if the client did not set max_retries. Only such a job gets ThrottleGrace.
	DefaultRetries bool `cbor:"13,keyasint,omitempty"`
	// KeyHashed is set for a job from a migrated store that kept only the hash of the key. KeyName is then that hash.
	KeyHashed bool `cbor:"26,keyasint,omitempty"`
	// StreamResponse keeps the response for GET /jobs/{id}/response.
	StreamResponse bool `cbor:"29,keyasint,omitempty"`
	// Priority selects one of the tenant's queues.
	Priority Priority `cbor:"30,keyasint,omitempty"`
	// Withheld is set if the request has no body, and its credentials are redacted. Such a request must not be sent. See Withhold.
	Withheld *Withheld `cbor:"28,keyasint,omitempty"`
	// BatchLine is nil unless the request is a line of a batch.
	BatchLine *BatchLine `cbor:"31,keyasint,omitempty"`
	// RecordOwner is set only for a record, and takes the place of UserID when a cluster places the record. See Job.IsRecord.
	RecordOwner string `cbor:"32,keyasint,omitempty"`
	// Submitted is the Fingerprint of what the client sent, if a redrive has changed it and the rerun has the
	// idempotency key. The client does not know of that change, so its repeat must still match.
	Submitted PayloadHash `cbor:"44,keyasint,omitzero"`
}

// Call is what a node has found out about a request to a named route.
type Call struct {
	// Resource is the model that the request names, or else the kind of its path. A target may limit each resource separately.
	Resource string `cbor:"1,keyasint"`
	// Class selects one of the tenant's queues for the resource. 0 is the tenant's main queue.
	Class uint8 `cbor:"2,keyasint,omitempty"`
	// Subject is a hash of what a waiting client's plain call addresses, such as a page or a channel. It is 0 for any other call.
	Subject uint32 `cbor:"30,keyasint,omitempty"`
	// InputTokens is the estimated size of the prompt, or 0 if the request does not use the token limit. MaxOutputTokens is 0 if
	// the request sets no limit.
	InputTokens     float64 `cbor:"3,keyasint,omitzero"`
	MaxOutputTokens float64 `cbor:"4,keyasint,omitzero"`
	// StartBy is when the client stops waiting for an attempt to start, in Unix ms, or 0 if no client waits.
	StartBy int64 `cbor:"5,keyasint,omitempty"`
	// Affinity is a hash of the session that a call to a pool names, or 0. Calls with the same Affinity prefer the same member.
	Affinity uint64 `cbor:"6,keyasint,omitempty"`
	// Credentials holds hashes of the credentials that an attached request has besides its API key. They outlast Withhold.
	Credentials string `cbor:"7,keyasint,omitempty"`
	// Model is the model that the request names, or "". Outside a pool, it is set only if Resource would pass for a path, as with
	// the self-hosted model "/models/llama".
	Model string `cbor:"8,keyasint,omitempty"`
	// Crossed is set for a call from another region, which must not leave this one. Spilled is also set if a backend in its own region
	// is up. Such a call takes only spare capacity.
	Crossed bool `cbor:"11,keyasint,omitempty"`
	Spilled bool `cbor:"12,keyasint,omitempty"`
	// RouteQueue keeps the call out of the queues of other routes to its target, which must not wait for the limits of its user.
	RouteQueue bool `cbor:"20,keyasint,omitempty"`
	// Plain is set for a call that does not address a model API. The node then looks for no model, tokens or stored objects.
	Plain bool `cbor:"21,keyasint,omitempty"`
	// Streamed is set if the body passes from the client's connection to the target. The call can neither leave its node nor be redriven.
	Streamed bool `cbor:"22,keyasint,omitempty"`
	// ExactPath keeps a version at the start of the path, even if the URL of a pool's member ends with it.
	ExactPath bool `cbor:"31,keyasint,omitempty"`
	// AtPort is set for a web request to a route's own port. The node keeps neither its credentials nor its bodies.
	AtPort bool `cbor:"-"`
	// UserQuota is set if such a request has no credential but cookies. Its rejections and reported limits then apply only to its user.
	UserQuota bool `cbor:"-"`
	// Navigation is set if a browser has sent such a request to load a page or to submit a form. It never waits because of a rejection.
	Navigation bool `cbor:"-"`
	// Browser is set for a navigation, and for any other such request of a browser. It gets the backend's own 429 at once.
	Browser bool `cbor:"-"`
	// Computes is set for a plain call whose protocol shows that it makes its backend work, and is no long poll.
	Computes bool `cbor:"-"`
	// URL and Cookies are set with Subject. They are hashes that outlast Withhold.
	URL     kinds.URL `cbor:"-"`
	Cookies string    `cbor:"-"`
	// Sticky is set for a web request to a route with sticky. StickyCookie is the value of the cookie that names its backend, or "".
	Sticky       bool   `cbor:"-"`
	StickyCookie string `cbor:"-"`
	// SSESession is a hash of the session that a request of MCP's older transport names, or 0.
	SSESession uint64 `cbor:"-"`

	// Offer is nil unless the member that has forwarded the call can send its request.
	Offer *Offer `cbor:"32,keyasint,omitempty"`

	// The following fields are set only for a call to a pool.

	// Object is a hash of the state that the request depends on, such as a file or a reasoning item, or 0. Only one member has it.
	Object uint64 `cbor:"9,keyasint,omitempty"`
	// Issuer is that member, if the node knew it when the request arrived. The calls for each Issuer have a queue of their own.
	Issuer string `cbor:"10,keyasint,omitempty"`
}

// Offer is a member's offer to carry the stream of a call whose client it has.
type Offer struct {
	Member string `cbor:"1,keyasint"`
	// Ticket identifies the call at that member, until its client has a response.
	Ticket string `cbor:"2,keyasint"`
	// BodyHash is that of the member's copy of the request's body.
	BodyHash uint64 `cbor:"3,keyasint"`
}

// UnsetTimeout is the TimeoutMS of a request that leaves the limit to the target's configuration.
const UnsetTimeout = -1

// Limits and defaults of a request.
const (
	DefaultMaxRetries        = 4 // POST /jobs gives most jobs 14
	DefaultWebhookMaxRetries = 10
	MinMaxRetries            = -1
	MaxMaxRetries            = 100
	MaxTimeoutMS             = 24 * 60 * 60 * 1000
)

// Key returns the request's idempotency key.
func (r *Request) Key() Key {
	if r.Scope == ScopeShared {
		return Key{Scope: ScopeShared, Name: r.KeyName}
	}
	return Key{Scope: ScopeUser, UserID: r.UserID, Name: r.KeyName, Hashed: r.KeyHashed}
}

// IsPlain reports whether c is not nil and has Plain set.
func (c *Call) IsPlain() bool { return c != nil && c.Plain }

// IsAtPort reports whether c is not nil and has AtPort set.
func (c *Call) IsAtPort() bool { return c != nil && c.AtPort }

// IsNavigation reports whether c is not nil and has Navigation set.
func (c *Call) IsNavigation() bool { return c != nil && c.Navigation }
