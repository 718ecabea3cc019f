package events

import (
	"encoding/json/v2"
	"fmt"
	"strconv"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Event is one thing that happened to a job.
type Event struct {
	// Seq is the event's ID. An event that cannot be replayed, such as a position event, repeats the ID of the last replayable
	// event, so a client that resumes from it misses nothing.
	Seq  int
	Name string
	Data any // one of the structs of this package whose name ends in Data; within a node, also the JSON of a large result
}

// ID returns the event's ID as it appears in a stream and in Last-Event-ID.
func (e Event) ID() string { return strconv.Itoa(e.Seq) }

// Terminal reports whether the event is the job's last: completed or failed.
func (e Event) Terminal() bool { return e.Name == NameCompleted || e.Name == NameFailed }

// replayable reports whether the event is part of the job's history.
func (e Event) replayable() bool {
	return e.Name == NameQueued || e.Name == NameDispatching || e.Name == NameRetrying || e.Terminal()
}

// Decode parses the JSON data of the named event. It returns ok == false for an unknown name, and the caller should skip that
// event. Every failed event is decoded as FailedData, even one that was sent as DroppedData.
func Decode(name string, data []byte) (_ any, ok bool, err error) {
	switch name {
	case NameQueued:
		return decode[QueuedData](name, data)
	case NameDispatching:
		return decode[DispatchingData](name, data)
	case NamePosition:
		return decode[PositionData](name, data)
	case NameRetrying:
		return decode[RetryingData](name, data)
	case NameCompleted:
		return decode[CompletedData](name, data)
	case NameFailed:
		return decode[FailedData](name, data)
	case NameGap:
		return decode[GapData](name, data)
	case NameClosing:
		return decode[ClosingData](name, data)
	case NameRerouted:
		return decode[ReroutedData](name, data)
	case NameProxyFallback:
		return decode[ProxyFallbackData](name, data)
	default:
		return nil, false, nil
	}
}

func decode[T any](name string, data []byte) (any, bool, error) {
	var v T
	if err := json.Unmarshal(data, &v); err != nil {
		return nil, true, fmt.Errorf("decode event %s: %w", name, err)
	}
	return v, true, nil
}

// Queued returns the event for the acceptance of a job.
func Queued(id job.ID) Event {
	return Event{Seq: seqQueued, Name: NameQueued, Data: QueuedData{JobID: id.String(), Status: job.Queued}}
}

// Dispatching returns the event for the start of the latest attempt in s.
func Dispatching(s job.Snapshot) Event { return dispatching(s.Job.ID, s.State.Tried) }

func dispatching(id job.ID, attempt int) Event {
	return Event{Seq: 2 * attempt, Name: NameDispatching, Data: DispatchingData{Attempt: attempt, JobID: id.String()}}
}

// Retrying returns the event for a retry: the latest attempt in s failed for the given reason, and the next is due at
// s.State.DueAt.
func Retrying(s job.Snapshot, reason string) Event {
	a := job.Attempt{Number: s.State.Tried}
	if n := len(s.State.Attempts); n > 0 {
		a = s.State.Attempts[n-1]
	}
	return retrying(s, a, reason)
}

func retrying(s job.Snapshot, a job.Attempt, reason string) Event {
	at := s.State.DueAt
	if a.Number != s.State.Tried || at == 0 {
		at = a.StartedAt + a.DurationMS + a.RetryWaitMS
	}
	return Event{Seq: 2*a.Number + 1, Name: NameRetrying, Data: RetryingData{
		Attempt: a.Number, JobID: s.Job.ID.String(), MaxRetries: s.Job.Request.MaxRetries,
		Reason: reason, ResponseStatus: a.Status, RetryAt: at,
	}}
}

// Terminal returns the completed or failed event of the finished job s. If the response body in s is truncated, the caller may pass
// the complete body as payload. Otherwise payload is nil.
func Terminal(s job.Snapshot, payload []byte) Event {
	e := Event{Seq: 2*s.State.Tried + 2, Name: NameFailed}
	id, status, headers := s.Job.ID.String(), s.State.ResponseStatus(), s.State.ResponseHeaders()
	switch {
	case s.State.Phase() == job.Completed:
		e.Name = NameCompleted
		e.Data = CompletedData{Shown: s.State.Result.Show(payload), JobID: id, ResponseHeaders: headers, ResponseStatus: status}
	case s.State.Dropped():
		e.Seq++ // a stream may already have sent a dispatching event for an attempt that was rolled back
		e.Data = DroppedData{JobID: id, Reason: s.State.Reason}
	default:
		e.Data = FailedData{
			Attempts: s.State.Tried, Shown: s.State.Result.Show(payload), JobID: id, Reason: s.State.Reason,
			ResponseHeaders: headers, ResponseStatus: status,
		}
	}
	return e
}

// Position returns the event that reports a job's position in its tenant queue, where 1 is next. etaMS is the estimated wait in
// milliseconds, or nil if unknown. after is the ID of the stream's last event.
func Position(id job.ID, after, position int, etaMS *int64) Event {
	return Event{Seq: after, Name: NamePosition, Data: PositionData{ETAMS: etaMS, JobID: id.String(), Position: position}}
}

// Gap returns the event that reports missing events before the event with the ID oldest.
func Gap(oldest int, reason GapReason) Event {
	return Event{Seq: oldest - 1, Name: NameGap, Data: GapData{Oldest: oldest, Reason: reason}}
}

// Closing returns the event that the server sends when it closes the stream of an unfinished job. after is the ID of the stream's
// last event, from which the client resumes.
func Closing(after int, reason ClosingReason) Event {
	return Event{Seq: after, Name: NameClosing, Data: ClosingData{Reason: reason}}
}

// Rerouted returns the event that reports that another region took the request. It precedes all events of the job.
func Rerouted(region string) Event {
	return Event{Name: NameRerouted, Data: ReroutedData{Region: region}}
}

// ProxyFallback returns the event that reports that a /proxy request was queued. It precedes all events of the job. status is the
// target's HTTP status, or 0 if there was no response.
func ProxyFallback(id job.ID, reason string, status int) Event {
	return Event{Name: NameProxyFallback, Data: ProxyFallbackData{JobID: id.String(), Reason: reason, UpstreamStatus: status}}
}

// seqQueued is the ID of a job's first event. The ID 0 means that a stream has sent no event yet.
const seqQueued = 1
