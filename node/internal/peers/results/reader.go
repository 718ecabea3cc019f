package results

import (
	"context"
	"encoding/json"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Reader looks up a job's result by idempotency key, first in the shared store and then in the node's own store.
type Reader struct {
	// Region is the shared store. It may be nil.
	Region *Region
	// Local returns this node's job for a key, finished or not, or false if there is none. Local may be nil.
	Local func(ctx context.Context, key job.Key) (job.Snapshot, bool, error)
	// MaxBytes limits the response body in a result that is read through Local.
	MaxBytes int
}

// Result returns the JSON result of the job that owns key. It returns a NotFound fault if the job is unfinished, unknown or
// expired, and an Unavailable fault if Valkey cannot be read and the node has no result itself. It passes on an error from Local.
func (r Reader) Result(ctx context.Context, key job.Key) (string, error) {
	text, remote := r.Region.result(ctx, key)
	if text != "" {
		return text, nil
	}
	if r.Local != nil {
		s, ok, err := r.Local(ctx, key)
		if err != nil {
			return "", err
		}
		if ok && s.State.Phase().Ended() {
			return Snapshot(s, nil, r.MaxBytes), nil
		}
	}
	if remote != nil {
		return "", &fault.Error{Kind: fault.Unavailable, Detail: "the results of other nodes cannot be read now", RetryAfter: time.Second, Err: remote}
	}
	return "", fault.New(fault.NotFound, "job result not found")
}

// result returns the result for key from the shared store, or "" if there is none.
func (r *Region) result(ctx context.Context, key job.Key) (string, error) {
	if r == nil || !r.cfg.Results {
		return "", nil
	}
	text, err := r.get(ctx, r.resultKey(key))
	if err == nil && text == "" && isAmbiguous(key) {
		text, err = r.get(ctx, r.cfg.ResultPrefix+key.WireHash())
	}
	if err != nil || text == "" {
		return "", err
	}
	if !isResult(text, key) {
		return "", nil
	}
	return text, nil
}

// isResult reports whether text is a valid result of a finished job for key. Other applications may write to the same Valkey.
func isResult(text string, key job.Key) bool {
	var head struct {
		JobID  string     `json:"job_id"`
		Status job.Status `json:"status"`
		User   string     `json:"user"`
	}
	if json.Unmarshal([]byte(text), &head) != nil {
		return false
	}
	_, err := job.ParseID(head.JobID)
	return err == nil && head.Status.Ended() && userMatches(head.User, key)
}
