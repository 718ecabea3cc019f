package handoff

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// Path is the route at which a node receives batches from its peers.
	Path = "/internal/handoff"
	// FinishedPath is the route at which a node receives copies of finished jobs.
	FinishedPath = Path + "/finished"
	// ContentType is the media type of batches and their responses.
	ContentType = "application/cbor"
	// MaxJobs is the maximum number of jobs in a batch.
	MaxJobs = 1024

	wireVersion = 1
)

// Verdict is a Taker's decision on one job: one of the store's verdicts, or Refused.
type Verdict = store.Verdict

// Refused means that the Taker accepts no new jobs at present and has changed nothing.
const Refused Verdict = 5

// batch is the body of a request.
type batch struct {
	Version int            `cbor:"1,keyasint"`
	Work    []store.Handed `cbor:"2,keyasint"`
	// Field 24 is reserved.
}

// batchResponse is the body of a response.
type batchResponse struct {
	Version  int    `cbor:"1,keyasint"`
	Verdicts []byte `cbor:"2,keyasint"` // in the order of the batch
}

// codec encodes and decodes batches and responses. It is safe for concurrent use.
type codec struct {
	enc cbor.EncMode
	dec cbor.DecMode
}

func newCodec() (codec, error) {
	enc, err := cbor.EncOptions{}.EncMode()
	if err != nil {
		return codec{}, err
	}
	// Strings from targets and clients may be invalid UTF-8.
	dec, err := cbor.DecOptions{
		UTF8: cbor.UTF8DecodeInvalid, DupMapKey: cbor.DupMapKeyEnforcedAPF, IndefLength: cbor.IndefLengthForbidden,
		TagsMd: cbor.TagsForbidden, ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
		MaxArrayElements: 1 << 16, MaxMapPairs: 64, MaxNestedLevels: 8,
	}.DecMode()
	return codec{enc: enc, dec: dec}, err
}

func (w codec) encodeBatch(work []store.Handed) ([]byte, error) {
	work = slices.Clone(work)
	for i, h := range work {
		// The peer derives the Call of a job that it will run from its own routes. An ended job may lack the body for that.
		if h.Job == nil || h.Job.Request.Call == nil {
			continue
		}
		j := *h.Job
		if h.State.Phase().Ended() {
			j.Request.Call = new(*j.Request.Call)
			j.Request.Call.Offer = nil // it has expired, and v0.13.0 rejects it
		} else {
			j.Request.Call = nil
		}
		work[i].Job = &j
	}
	return w.enc.Marshal(batch{Version: wireVersion, Work: work})
}

func (w codec) encodeResponse(verdicts []Verdict) ([]byte, error) {
	a := batchResponse{Version: wireVersion, Verdicts: make([]byte, len(verdicts))}
	for i, v := range verdicts {
		a.Verdicts[i] = byte(v)
	}
	return w.enc.Marshal(a)
}

// readBatch decodes and validates a batch of unfinished or finished jobs. The error names the invalid job and field.
func (w codec) readBatch(body []byte, finished bool) ([]store.Handed, error) {
	var b batch
	if err := w.dec.Unmarshal(body, &b); err != nil {
		return nil, fmt.Errorf("the batch cannot be read: %w", err)
	}
	if b.Version != wireVersion {
		return nil, fmt.Errorf("the batch has version %d, this node knows %d", b.Version, wireVersion)
	}
	if len(b.Work) == 0 || len(b.Work) > MaxJobs {
		return nil, fmt.Errorf("a batch must have 1 to %d jobs, got %d", MaxJobs, len(b.Work))
	}
	seen := make(map[job.ID]bool, len(b.Work))
	for i, h := range b.Work {
		if err := check(h, finished); err != nil {
			return nil, fmt.Errorf("job %d of the batch: %w", i, err)
		}
		if seen[h.Job.ID] {
			return nil, fmt.Errorf("job %d of the batch: the id %s is there twice", i, h.Job.ID)
		}
		seen[h.Job.ID] = true
	}
	return b.Work, nil
}

// readResponse decodes the response to a batch with the given number of jobs.
func (w codec) readResponse(body []byte, jobs int) ([]Verdict, error) {
	var a batchResponse
	if err := w.dec.Unmarshal(body, &a); err != nil {
		return nil, fmt.Errorf("decode handoff response: %w", err)
	}
	if a.Version != wireVersion || len(a.Verdicts) != jobs {
		return nil, fmt.Errorf("the response has version %d and %d verdicts, expected version %d and %d",
			a.Version, len(a.Verdicts), wireVersion, jobs)
	}
	verdicts := make([]Verdict, jobs)
	for i, v := range a.Verdicts {
		if verdicts[i] = Verdict(v); verdicts[i] < store.Adopted || verdicts[i] > Refused {
			return nil, fmt.Errorf("the response has the unknown verdict %d", v)
		}
	}
	return verdicts, nil
}

// check returns an error if a job could not be queued or sent. It does not repeat the request validation of the node that first
// accepted the job.
func check(h store.Handed, finished bool) error {
	if h.Job == nil {
		return errors.New("the job is missing")
	}
	r, s := &h.Job.Request, h.State
	switch {
	case h.Job.ID.IsZero():
		return errors.New("id must not be zero")
	case h.Job.Moves < 0 || h.Job.Moves == 0 && !finished:
		return fmt.Errorf("moves must be at least 1, got %d", h.Job.Moves)
	case r.UserID == "" || r.Method == "" || (r.URL == "") == (r.PoolID == "") && !r.HasPoolPath():
		return errors.New("the request must have a user, a method and one of url and pool")
	case r.PoolID != "" && !job.ValidPoolID(r.PoolID):
		return fmt.Errorf("pool must be %s, got %.140q", job.PoolIDRule, r.PoolID)
	case r.PoolID == "" && !validURL(r.URL):
		return fmt.Errorf("url must be absolute http or https, got %q", display.URL(r.URL))
	case (r.WebhookURL != "" || h.Webhook != job.Webhook{}) && !validURL(r.WebhookURL):
		return fmt.Errorf("webhook_url must be absolute http or https, got %q", display.URL(r.WebhookURL))
	case r.Scope > job.ScopeShared:
		return fmt.Errorf("scope must be 0 or 1, got %d", r.Scope)
	case h.Job.Deadline <= 0 || h.Job.CreatedAt < 0 || s.DueAt < 0 || h.Webhook.DueAt < 0:
		return errors.New("times must not be negative, and there must be a deadline")
	case s.Tried < 0 || s.Crashes < 0 || h.Webhook.Attempts < 0 || len(s.Attempts) > job.MaxShownAttempts:
		return errors.New("attempts are out of range")
	case finished:
		return checkFinished(h)
	}
	return checkPhase(h)
}

// checkFinished reports an error unless a job has no work left.
func checkFinished(h store.Handed) error {
	s, w := h.State, h.Webhook
	switch {
	case !s.Phase().Ended():
		return fmt.Errorf("the status of a finished job must be completed or failed, got %q", s.Phase())
	case !w.State.Settled() && w.Phase() != job.WebhookNone:
		return fmt.Errorf("the webhook of a finished job must be settled or none, got %q", w.State)
	case s.DueAt != 0 || w.DueAt != 0 || s.ExpiresAt <= 0:
		return errors.New("a finished job must have an expiry and no due time")
	}
	return nil
}

// validURL reports whether url is an http or https URL whose target can name a tenant queue.
func validURL(url string) bool {
	target := job.TargetOf(url)
	return (strings.HasPrefix(target, "http://") || strings.HasPrefix(target, "https://")) && !strings.Contains(target, "\x00")
}

// checkPhase returns an error unless the job is queued, or has ended and has a pending webhook.
func checkPhase(h store.Handed) error {
	s, w := h.State, h.Webhook
	switch phase := s.Phase(); {
	case phase == job.Queued && (s.EndedAt != 0 || s.Result != nil || w != job.Webhook{}):
		return errors.New("a queued job must have no end time, result or webhook state")
	case phase == job.Queued:
		return nil
	case !phase.Ended():
		return fmt.Errorf("status must be queued, completed or failed, got %q", s.Status)
	case w.Phase() != job.WebhookPending:
		return fmt.Errorf("the delivery of an ended job must be pending, got %q", w.State)
	case s.DueAt != 0 || s.ExpiresAt <= 0:
		return errors.New("an ended job must have an expiry and no due time")
	}
	return nil
}
