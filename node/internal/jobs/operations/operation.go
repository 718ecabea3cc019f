// Package operations applies cancellations and deletions at the nodes that they could not reach.
//
// A request that misses a node is stored in the replicated table, with its filter and its time. Every node then keeps
// one rule: it neither starts a job that a stored operation has cancelled, nor sends a webhook that one has dropped,
// nor shows a job that one has deleted. The rule is a function of the operations and the job (judge.go), so it holds
// however the job got here: on a disk that has returned, by a takeover or by a handoff. The sweep (sweep.go) makes the
// store match it, and is safe to repeat.
//
// An operation judges a job as it was at the operation's time, and spares later ones. It has that time on the clock of
// each node, because a job has the time of the node that accepted it.
//
// The deletion of a user covers more than jobs. Its request calls Service.Store with the action DeleteUser, and
// Config.Users removes her data at each node.
//
// A stored deletion keeps the jobs that were unfinished or had a pending webhook at its time. A request about one job
// is stored too, but gets 502 or 503 until that job can be reached. The idempotency key of a deleted job gets 503 until
// its node is back or taken over.
//
// A missed node is known to be stopped if it has reported its shutdown or was taken over. So is a member of the own
// region whose port refuses connections, unless it still responds to gossip or reports to Valkey. Any other may still
// run its jobs, which the response says. A node that has been away for over a day, or was forgotten, causes no new
// operations.
//
// The fleet keeps up to 100,000 operations, and 10,000 for each user, of which 1,000 may be filters. One that waits for
// no node stays listed until it expires.
//
// Operations are replayed in order, so a deletion covers a job that an earlier operation has cancelled, although the absent node
// still had it queued. A later redelivery exempts its webhook with a record of its own. An operation for one region spares the jobs
// that other regions send there later. With copies in Valkey, each operation is copied there too, because those copies outlast all
// disks. A node that was missed writes a receipt once its sweep is done.
package operations

import (
	"context"
	"net/url"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// The kinds of this package's records. Their values are CBOR.
const (
	// operationKind has an operation's ID as its key, and the Operation as its value.
	operationKind fleetstate.Kind = "operation"
	// receiptKind has the IDs of an operation and of a node as its key, and a receipt as its value.
	receiptKind fleetstate.Kind = "operation receipt"
	// redeliveryKind has a job's ID as its key, and no value. The operations before its time spare the job's webhook.
	redeliveryKind fleetstate.Kind = "redelivery"
)

// Action is what an operation does. Its values are stored, sent to peers and shown. A node ignores an unknown one.
type Action string

// The actions.
const (
	Cancel       Action = "cancel"
	DropWebhooks Action = "drop_webhooks"
	Delete       Action = "delete"
	DeleteUser   Action = "delete_user"
)

// Request is a cancellation or a deletion.
type Request struct {
	Action Action `cbor:"1,keyasint"`
	// User limits it to one user's jobs, unless it is empty. Host is that of DeleteUser, and may be empty.
	User string `cbor:"2,keyasint,omitempty"`
	Host string `cbor:"3,keyasint,omitempty"`
	// Job is set for a request about one job, and Filter is the query string of a request by filter.
	Job    job.ID `cbor:"4,keyasint,omitzero"`
	Filter string `cbor:"5,keyasint,omitempty"`
	// OnlyRegion limits it to the jobs that are in the region where it was made, or that were accepted there.
	OnlyRegion bool `cbor:"6,keyasint,omitempty"`
}

// Operation is a stored Request. Its times are in Unix ms.
type Operation struct {
	ID      string  `cbor:"1,keyasint"`
	Request Request `cbor:"2,keyasint"`
	// Region is where it was made, and At when, on the clock of the node that has stored it.
	Region string `cbor:"3,keyasint,omitempty"`
	At     int64  `cbor:"4,keyasint"`
	// Clocks has the same moment on the clock of each node that was known then.
	Clocks []nodeTime `cbor:"5,keyasint"`
	// Missed lists the nodes that it has not reached.
	Missed    []fleetstate.NodeName `cbor:"6,keyasint"`
	Expires   int64                 `cbor:"7,keyasint"`
	Withdrawn bool                  `cbor:"8,keyasint,omitempty"`
	// Foreign is Absentees.Foreign for OnlyRegion. It spares the jobs that other regions send to this one later.
	Foreign map[job.NodeTag]int64 `cbor:"9,keyasint,omitempty"`
}

type nodeTime struct {
	Node fleetstate.NodeName `cbor:"1,keyasint"`
	At   int64               `cbor:"2,keyasint"`
}

// receipt says that a node has applied an operation. Only a node of which that matters writes one.
type receipt struct {
	Operation string `cbor:"1,keyasint"`
	// Got has the node, and when it got the operation. The jobs that it has accepted since are later, whatever its clock
	// showed before.
	Got nodeTime `cbor:"2,keyasint"`
}

// Filter is the parsed form of Request.Filter. A job must meet both of its parts.
type Filter interface {
	StoreQuery() store.Query
	Matches(s job.Snapshot) bool
}

// ParseFilter parses Request.Filter.
type ParseFilter func(params url.Values) (Filter, error)

// Users removes the data of deleted users from this node.
type Users interface {
	// Covers reports whether a user's deletion includes one of her jobs, if that is old enough.
	Covers(r Request, s job.Snapshot) bool
	// Erase removes her data from before the operation. A node calls it until it succeeds once.
	Erase(ctx context.Context, r Request, before Cutoff) error
}

// Cutoff is the time of an operation.
type Cutoff interface {
	// CoversJob reports whether a job was accepted before it. createdAt is job.Job.CreatedAt.
	CoversJob(id job.ID, createdAt int64) bool
	// Local returns it on this node's clock, in Unix ms.
	Local() int64
}
