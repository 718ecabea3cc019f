package traffic

import "time"

// A request has waited inside its backend if it took far longer than its kind does by itself, and no quick request overtook it. A long poll
// or an expensive search is overtaken, and so raises the time of its kind. The scheduler's usual durations cannot serve here, because under
// a fixed limit they follow an overload.

const (
	// A request is late if it takes lateFactor times the time of its kind, plus longWait.
	lateFactor = 4
	// The time of a kind falls by 1/ownDecay of the difference with each quicker request.
	ownDecay = 16
)

// quickRequests records when the backend has last served a request within longWait.
type quickRequests struct {
	sentAt time.Time
	// resumedAt is when the latest pause of quick requests ended, and before is sentAt until then.
	resumedAt, before time.Time
}

func (k *quickRequests) add(sent, now time.Time) {
	if sent.Sub(k.sentAt) >= longWait {
		k.resumedAt, k.before = now, k.sentAt
	}
	k.sentAt = sent
}

// sentAfter reports whether one was sent after t. It ignores those that end a pause, because a stall releases old and new requests together.
func (k *quickRequests) sentAfter(t, now time.Time) bool {
	if now.Sub(k.resumedAt) < longWait {
		return k.before.After(t)
	}
	return k.sentAt.After(t)
}

// ownTime is how long a kind takes to respond without a wait.
type ownTime struct {
	took      time.Duration
	stalledAt time.Time // when its latest stall ended
}

// followsStall reports whether a late request was sent soon after the end of another. If not, it records a stall.
func (o *ownTime) followsStall(took time.Duration, now time.Time) bool {
	since := now.Add(-took).Sub(o.stalledAt)
	if since >= took {
		o.stalledAt = now
	}
	return since >= 0 && since < took
}

// backendWait estimates how long a request has waited inside its backend, and learns from it. The caller holds r.mu.
func (r *Recorder) backendWait(q *Request, own *ownTime, now time.Time) time.Duration {
	took := min(q.Response, q.Work)
	if q.Kind == nil || q.Left || took == 0 { // a model call has no usual time, and a known poll no work
		return 0
	}
	quick := &r.quick
	if took < longWait {
		quick.add(now.Add(-took), now)
	}
	if q.Page { // assets may have a server of their own
		if quick = &r.quickPages; took < longWait {
			quick.add(now.Add(-took), now)
		}
	}
	switch {
	case took <= own.took:
		own.took -= (own.took - took) / ownDecay
	case own.took == 0, quick.sentAfter(now.Add(-took/2), now):
		own.took = took
	case took < lateFactor*own.took+longWait:
	case q.Page || r.explainsQueue(took, own.took, now) || !own.followsStall(took, now):
		return took - own.took
	default: // the polls of an idle site look like one stall after another
		own.took = took
	}
	return 0
}

// explainsQueue reports whether enough requests of the given cost have ended to keep a worker busy for most of a wait.
func (r *Recorder) explainsQueue(wait, cost time.Duration, now time.Time) bool {
	var ended int64
	for _, in := range r.recent(wait+intervalTime, now) {
		ended += in.all.Sent
	}
	return time.Duration(ended)*cost >= wait/2
}
