package holder

import (
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
)

// Phase is how far the takeover of a ward has come. Its values are stored and sent to peers.
type Phase uint8

// The phases.
const (
	notTaken Phase = iota
	beingTaken
	taken // copies that wait for their own machine may be left
)

// record is what a holder stores about a ward.
//
// Each process of the ward has a generation, and each copy has the generation that wrote it last. A copy is in the inbox
// while that is below WorkFrom or, for a finished job, below AllFrom. A new process therefore rewrites no copy.
type record struct {
	Epoch   int64  `cbor:"1,keyasint"`
	Since   int64  `cbor:"2,keyasint"`
	Address string `cbor:"3,keyasint"`
	// Token is that of the process with the lease, or "". Process is that of the latest one.
	Token    string   `cbor:"4,keyasint,omitzero"`
	Process  string   `cbor:"5,keyasint,omitzero"`
	Counters [2]int64 `cbor:"6,keyasint"`

	Generation uint32 `cbor:"7,keyasint"`
	WorkFrom   uint32 `cbor:"8,keyasint"`
	AllFrom    uint32 `cbor:"9,keyasint"`
	// Continued and Intact are those of replication.Renewal, for this generation.
	Continued bool `cbor:"10,keyasint,omitzero"`
	Intact    bool `cbor:"11,keyasint,omitzero"`

	// Work and Finished count the copies, and InboxWork and InboxFinished those of them in the inbox.
	Work          int   `cbor:"12,keyasint,omitzero"`
	Finished      int   `cbor:"13,keyasint,omitzero"`
	InboxWork     int   `cbor:"14,keyasint,omitzero"`
	InboxFinished int   `cbor:"15,keyasint,omitzero"`
	Bytes         int64 `cbor:"16,keyasint,omitzero"`
	Marks         int   `cbor:"17,keyasint,omitzero"` // the length of the taken list

	// InSync and Complete are as the ward last reported them. Partial means that finished jobs lack their copies,
	// because this node was short of room.
	InSync   bool `cbor:"18,keyasint,omitzero"`
	Complete bool `cbor:"19,keyasint,omitzero"`
	Partial  bool `cbor:"20,keyasint,omitzero"`

	Phase Phase `cbor:"21,keyasint,omitzero"`
	// OrderedLeft means that a takeover has left a job with an order key.
	OrderedLeft bool `cbor:"22,keyasint,omitzero"`
	// EndedAt is when the lease was released or revoked, in Unix ms.
	EndedAt int64 `cbor:"23,keyasint,omitzero"`
}

// entry describes a copy.
type entry struct {
	Moves      int    `cbor:"1,keyasint,omitzero"`
	Generation uint32 `cbor:"2,keyasint,omitzero"`
	// ExpiresAt is in Unix ms. While the job has work left, it is replication.KeepQueued or KeepDelivering.
	ExpiresAt int64  `cbor:"3,keyasint,omitzero"`
	Key       string `cbor:"4,keyasint,omitzero"`
	// Sizes has the bytes of the job, the state and the payload.
	Sizes [3]int `cbor:"5,keyasint"`
}

func (e *entry) finished() bool { return e.ExpiresAt > 0 }

// ended reports whether the job has its outcome, although its webhook may be pending.
func (e *entry) ended() bool { return e.ExpiresAt != replication.KeepQueued }

func (e *entry) bytes() int64 {
	const keyBytes = 200 // the entry, the index of idempotency keys, and all keys
	return int64(e.Sizes[0] + e.Sizes[1] + e.Sizes[2] + keyBytes)
}

func (r *record) inInbox(e *entry) bool {
	if e.finished() {
		return e.Generation < r.AllFrom
	}
	return e.Generation < r.WorkFrom
}

// count adds a copy to the counts, or with -1 removes it.
func (r *record) count(e *entry, sign int) {
	all, inbox := &r.Work, &r.InboxWork
	if e.finished() {
		all, inbox = &r.Finished, &r.InboxFinished
	}
	*all += sign
	r.Bytes += int64(sign) * e.bytes()
	if r.inInbox(e) {
		*inbox += sign
	}
}

// begin starts the generation of a new process. Its inbox gets the copies with work left, or with all every copy.
func (r *record) begin(token string, all bool) {
	r.Generation++
	r.WorkFrom, r.InboxWork = r.Generation, r.Work
	if all || r.AllFrom == 0 {
		r.AllFrom, r.InboxFinished = r.Generation, r.Finished
	}
	r.Token, r.Process, r.Counters = token, token, [2]int64{}
	r.Phase, r.OrderedLeft, r.EndedAt, r.InSync = notTaken, false, 0, false
}

// released reports whether the ward has stopped cleanly.
func (r *record) released() bool { return r.Token == "" && r.Phase == notTaken }
