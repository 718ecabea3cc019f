package job

import "github.com/aquifer-fleet/aquifer/internal/wire/callclass"

// BatchLine marks the job of a line of a batch. Such a job does not count against its target's backlog limit, waits for as long as
// its target throttles it or is unreachable, and keeps its whole response.
type BatchLine struct {
	Batch    string `cbor:"1,keyasint"`
	Number   int    `cbor:"2,keyasint"` // counted from 0, without blank lines
	CustomID string `cbor:"3,keyasint"`
	// KeepUntil is when the finished job expires, in Unix ms.
	KeepUntil int64 `cbor:"4,keyasint"`
}

// HoldsBatchLines reports whether the queue is one of those for the lines of batches, which hold no other jobs.
func (n QueueName) HoldsBatchLines() bool { return callclass.OfBranch(n.Branch) == callclass.BatchLine }

// WithRetention returns e with the retention that the job demands, if it has one of its own.
func (j *Job) WithRetention(e End) End {
	if line := j.Request.BatchLine; line != nil && e.Reason != ReasonNotExecuted { // a discarded line gets another job
		e.Keep = max(line.KeepUntil-e.At, 0)
	}
	return e
}

// IsRecord reports whether the job only stores data of a batch. A record is never sent, and is listed only under its own user ID.
func (j *Job) IsRecord() bool { return j.Request.RecordOwner != "" }

// FirstRecordID returns the lowest ID of a record. Records have the highest time that an ID can hold.
func FirstRecordID() ID { return ID{0xff, 0xff, 0xff, 0xff, 0xff, 0xff} }

// InLedger reports whether a job that ends in state s enters the ledger. The jobs of a batch do not, because drain mode deletes what
// it has reported.
func (j *Job) InLedger(s State) bool {
	return !j.Voided(s) && j.Request.BatchLine == nil && !j.IsRecord() && !j.IsNotification()
}
