package payload_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"io"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/worker/payload"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const bodySize = 100_000

// recorder is a store that keeps the argument of Finish.
type recorder struct {
	store.Store
	got store.Finish
	err error
}

func (r *recorder) Finish(_ context.Context, f store.Finish) (job.Entry, error) {
	r.got = f
	return job.Entry{}, r.err
}

func request() job.Request {
	return job.Request{
		UserID: "ann", KeyName: rand.Text(), Route: "api", URL: "http://target.test/?key=secret", Attached: true,
		Headers: []job.Header{{Name: "Authorization", Value: "Bearer secret"}}, Body: bytes.Repeat([]byte("x"), bodySize),
		Call: &job.Call{Resource: "model", Class: 2},
	}
}

// hold returns a job whose payload h holds, and the job's whole request.
func hold(t *testing.T, h *payload.Holder) (j *job.Job, whole job.Request) {
	t.Helper()
	whole = request()
	j = &job.Job{Request: whole}
	spilled, err := h.Hold(&j.Request)
	if err != nil {
		t.Fatal(err)
	}
	spilled.Release()
	return j, whole
}

func never() bool { return false }

func TestWithheldRequestKeepsItsHashesAndWhatIsShown(t *testing.T) {
	j, whole := hold(t, payload.New(nil, 0, "", never))
	derived := func(r job.Request) []any {
		return []any{(&job.Job{Request: r}).Lane(), job.TenantOf(&r), r.LimitKey("model"), r.Key(), r.Shown(), job.RedactURL(r.URL)}
	}
	if got, want := derived(j.Request), derived(whole); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestBodiesBeyondTheBudgetGoToFiles(t *testing.T) {
	h := payload.New(nil, bodySize, t.TempDir(), never)
	for range 2 { // the second round needs the released budget
		first, _ := hold(t, h)
		second, whole := hold(t, h)
		var inMemory, inFile dispatch.Call
		h.Fill(&inMemory, &first.Request)
		h.Fill(&inFile, &second.Request)
		if !bytes.Equal(inMemory.Body, whole.Body) || inFile.Body != nil || h.DiskBytes() != bodySize {
			t.Fatalf("%d and %d bytes are in memory, and %d on disk", len(inMemory.Body), len(inFile.Body), h.DiskBytes())
		}
		if body, err := io.ReadAll(inFile.BodyReader); err != nil || !bytes.Equal(body, whole.Body) || inFile.URL != whole.URL {
			t.Errorf("read %d bytes for %s, error %v", len(body), inFile.URL, err)
		}
		h.Release(&first.Request)
		h.Release(&second.Request)
		if h.Fill(&inMemory, &first.Request); inMemory.URL != "" || h.DiskBytes() != 0 {
			t.Errorf("after the release, the URL is %q and %d bytes are on disk", inMemory.URL, h.DiskBytes())
		}
	}
}

func TestBodyWithoutSpaceIsRejected(t *testing.T) {
	h := payload.New(nil, 1, filepath.Join(t.TempDir(), "missing"), never)
	if _, err := h.Hold(new(request())); !fault.Is(err, fault.Unavailable) {
		t.Errorf("got %v", err)
	}
}

func TestFinishStoresOnlyTheBodyOfAFailedJob(t *testing.T) {
	for name, c := range map[string]struct {
		next             job.State
		err              error
		diskFull, stored bool
		held             int64
	}{
		"completed":    {next: job.State{Status: job.Completed}},
		"failed":       {next: job.State{Status: job.Failed}, stored: true},
		"discarded":    {next: job.State{Status: job.Failed, Reason: job.ReasonNotExecuted}},
		"disk is full": {next: job.State{Status: job.Failed}, diskFull: true},
		"stale":        {next: job.State{Status: job.Failed}, err: store.ErrStale, stored: true, held: bodySize},
	} {
		t.Run(name, func(t *testing.T) {
			s := &recorder{err: c.err}
			h := payload.New(s, 1, t.TempDir(), func() bool { return c.diskFull })
			j, whole := hold(t, h)
			want := j.Request // its credentials are redacted
			if c.stored {
				want.Body = whole.Body
				want.Withheld = nil
			}
			_, _ = h.Finish(t.Context(), store.Finish{Job: j, Next: c.next})
			if s.got.ReplaceJob != c.stored || !reflect.DeepEqual(s.got.Job.Request, want) || h.DiskBytes() != c.held {
				t.Errorf("ReplaceJob is %v with %d bytes, and %d are held", s.got.ReplaceJob, len(s.got.Job.Request.Body), h.DiskBytes())
			}
		})
	}
}
