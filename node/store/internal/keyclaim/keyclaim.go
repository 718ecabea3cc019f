// Package keyclaim decides which of two jobs in one store has their idempotency key.
package keyclaim

import (
	"bytes"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Decide returns the verdict for an incoming job whose key maps to holder, and whether the job takes that key.
// The verdict is Adopted or Taken.
func Decide(in, holder job.Snapshot) (_ store.Verdict, takes bool) {
	switch kept, claimed := blocks(holder, in), blocks(in, holder); {
	case !kept && !claimed:
		return store.Adopted, isOlder(holder.Job.ID, in.Job.ID)
	case !kept || claimed && holder.GivesWayTo(in):
		return store.Adopted, true
	case !claimed || in.GivesWayTo(holder):
		return store.Adopted, false
	case finished(in) && finished(holder): // the older one may have been deleted while this node was away
		return store.Adopted, isOlder(holder.Job.ID, in.Job.ID)
	default:
		return store.Taken, false
	}
}

// blocks reports whether the request of other is a duplicate of s.
func blocks(s, other job.Snapshot) bool {
	hold := s.KeyHold(time.Now().UnixMilli())
	return hold == job.KeyHeld || (hold == job.KeyHeldForRepeats && s.Job.Request.SameJob(&other.Job.Request))
}

// Reruns reports whether the job that has a key counts as the redrive of an earlier job with that key, which has the given
// ID. Otherwise a redrive by filter would repeat the work that the client has already submitted again.
func Reruns(holder, id job.ID, earlier job.Snapshot) bool {
	return isOlder(id, holder) && earlier.KeyHold(time.Now().UnixMilli()) == job.KeyFree &&
		!earlier.State.Succeeded() && earlier.State.RedrivenAs.IsZero()
}

func finished(s job.Snapshot) bool {
	return store.Handed{State: s.State, Webhook: s.Webhook}.Finished()
}

func isOlder(a, b job.ID) bool { return bytes.Compare(a[:], b[:]) < 0 }

// BeforeRedelivery returns the state of a job whose webhook is about to be pending again. That must not renew its key.
func BeforeRedelivery(s job.Snapshot) job.State {
	s.State.KeyLapsed = s.KeyHold(time.Now().UnixMilli()) != job.KeyHeld
	return s.State
}
