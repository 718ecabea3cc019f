package intake_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/earlycopy"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/storetest"
)

// fakeSharedStore is a shared idempotency store that returns scripted results and records its calls.
type fakeSharedStore struct {
	found, claimed *intake.Remote
	fails          error // the error that Claim returns
	atClaim        func()
	told           []string
}

func (r *fakeSharedStore) Find(context.Context, *job.Request) *intake.Remote {
	r.told = append(r.told, "find")
	return r.found
}

func (r *fakeSharedStore) Claim(ctx context.Context, j *job.Job) (*intake.Remote, error) {
	if ctx.Err() != nil {
		return nil, unknownKey("valkey")
	}
	r.told = append(r.told, "claim "+j.Request.KeyName)
	if r.atClaim != nil {
		r.atClaim()
	}
	return r.claimed, r.fails
}

func (*fakeSharedStore) ClaimFor(*job.Job) (earlycopy.Claim, bool) { return earlycopy.Claim{}, false }

func (r *fakeSharedStore) Stored(j *job.Job) { r.told = append(r.told, "stored "+j.Request.KeyName) }

func (r *fakeSharedStore) Abandon(_ context.Context, j *job.Job) {
	r.told = append(r.told, "abandon "+j.Request.KeyName)
}

// in makes a fixture use the shared store.
func (r *fakeSharedStore) in(c *intake.Config) { c.Region = r }

// expectCalls checks the recorded calls and clears them.
func (r *fakeSharedStore) expectCalls(t *testing.T, want ...string) {
	t.Helper()
	if !slices.Equal(r.told, want) {
		t.Errorf("shared store calls %q, want %q", r.told, want)
	}
	r.told = nil
}

// remoteJob is a job on another node.
func remoteJob(mismatch bool) *intake.Remote {
	return &intake.Remote{ID: job.ID{15: 7}, Status: job.Completed, ResultKey: "result:1", Mismatch: mismatch}
}

// expectRemote checks that a submission returned the job on the other node.
func expectRemote(t *testing.T, got intake.Receipt, err error) {
	t.Helper()
	want := intake.Receipt{ID: job.ID{15: 7}, Status: job.Completed, Duplicate: true, ResultKey: "result:1"}
	if err != nil || got != want {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}

func TestClaimIsWon(t *testing.T) {
	bubble(t, func(t *testing.T) {
		far := &fakeSharedStore{}
		r := newFixture(t, far.in)
		far.atClaim = func() {
			if h, err := r.Find(t.Context(), request("u", "k").Key().Hash()); !errors.Is(err, store.ErrNotFound) {
				t.Errorf("stored before the claim: %+v, %v", h, err)
			}
		}
		got := r.accepted(request("u", "k"))
		far.expectCalls(t, "claim k", "stored k")
		if got.Duplicate {
			t.Errorf("receipt %+v", got)
		}
		if again := r.accepted(request("u", "k")); again.ID != got.ID || !again.Duplicate || again.ResultKey != "" {
			t.Errorf("the second time: %+v", again)
		}
		far.expectCalls(t) // a local duplicate needs no shared store
		r.backlog(1, 0)
	})
}

func TestRandomKeyIsNotClaimed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		far, q := &fakeSharedStore{}, request("u", "k")
		q.Attached = true
		newFixture(t, far.in).accepted(q)
		far.expectCalls(t)
	})
}

func TestClaimIsLost(t *testing.T) {
	bubble(t, func(t *testing.T) {
		there := &fakeSharedStore{claimed: remoteJob(false)}
		r := newFixture(t, there.in)
		got, err := r.submit(request("u", "k"))
		expectRemote(t, got, err)
		there.expectCalls(t, "claim k")
		r.backlog(0, 0)
	})
}

func TestPayloadMismatchOnAnotherNode(t *testing.T) {
	for _, strict := range []bool{false, true} {
		t.Run(fmt.Sprintf("strict=%v", strict), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				there := &fakeSharedStore{claimed: remoteJob(true), found: remoteJob(true)}
				r := newFixture(t, there.in, func(c *intake.Config) { c.Strict = strict })
				for range 2 { // the second submission is rejected before it claims the key
					got, err := r.submit(request("u", "k"))
					if strict {
						f := r.fails(err, fault.Mismatch)
						if want := `idempotent_key "k" is taken by job ` + (job.ID{15: 7}).String() + ", which has a different payload"; f.Detail != want {
							t.Errorf("got %q, want %q", f.Detail, want)
						}
					} else if err != nil || !got.PayloadMismatch || !got.Duplicate {
						t.Errorf("got %+v, %v", got, err)
					}
					r.rejection = fault.New(fault.Overloaded, "no room")
				}
				r.backlog(0, 0)
			})
		})
	}
}

func TestClaimFails(t *testing.T) {
	bubble(t, func(t *testing.T) {
		there := &fakeSharedStore{fails: fault.New(fault.Unavailable, "another node is accepting this key")}
		r := newFixture(t, there.in)
		_, err := r.submit(request("u", "k"))
		r.fails(err, fault.Unavailable)
		there.expectCalls(t, "claim k")
		r.backlog(0, 0)
		there.fails = nil
		r.accepted(request("u", "k"))
	})
}

// A node that rejects new jobs still returns the job that has the key on another node.
func TestRemoteDuplicateIsReturnedWhileOverloaded(t *testing.T) {
	full := fault.New(fault.Overloaded, "no room")
	for name, refuse := range map[string]func(*fixture){
		"the node is full":   func(r *fixture) { r.rejection = full },
		"the user is full":   func(r *fixture) { r.userRejections = map[string]error{"u": full} },
		"the target is full": func(r *fixture) { r.accepted(request("u", "first")); r.budget = 1 },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				there := &fakeSharedStore{}
				r := newFixture(t, there.in)
				refuse(r)
				there.told = nil
				got, err := r.submit(request("u", "k"))
				r.fails(err, fault.Overloaded)
				there.expectCalls(t, "find")
				if loaded := got.Load != (intake.Load{}); loaded != (r.budget > 0) {
					t.Errorf("rejected with the load %+v", got.Load)
				}
				there.found = remoteJob(false)
				got, err = r.submit(request("u", "k"))
				expectRemote(t, got, err)
				there.expectCalls(t, "find")
			})
		})
	}
}

func TestRemoteDuplicateIsReturnedWhileTheDiskIsFull(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t, (&fakeSharedStore{found: remoteJob(false)}).in)
		r.rejection = &fault.Error{Kind: fault.Unavailable, Limit: &fault.Limit{Reason: "disk_full"}}
		got, err := r.submit(request("u", "k"))
		expectRemote(t, got, err)
	})
}

// A claim is released only if its job is certainly not stored.
func TestClaimIsReleasedIfJobIsNotStored(t *testing.T) {
	for name, tt := range map[string]struct {
		err    error
		landed bool
		told   string
	}{
		"a write fails":                 {storetest.ErrDisk, false, "abandon k"},
		"a write fails, and landed":     {storetest.ErrDisk, true, "stored k"},
		"the disk is full":              {store.ErrFull, false, "abandon k"},
		"the key is spoiled":            {store.ErrCorrupt, false, "abandon k"},
		"the store has failed":          {store.ErrFailed, false, ""},
		"the store is closed meanwhile": {store.ErrClosed, false, ""},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				there := &fakeSharedStore{}
				r := newFixture(t, there.in)
				disk := storetest.Failing("Insert", 1, tt.landed).With(tt.err)
				r.disk.SetFault(disk)
				if tt.err == store.ErrClosed {
					r.intake.Store = hookedStore{Store: r.Store, get: func() error { return store.ErrClosed }}
				}
				if _, err := r.submit(request("u", "k")); err == nil {
					t.Error("it was accepted")
				}
				want := []string{"claim k"}
				if tt.told != "" {
					want = append(want, tt.told)
				}
				there.expectCalls(t, want...)
			})
		})
	}
}

// Another request on this node stores its job first. That job shares the claim, so the claim stays.
func TestClaimOfTwoCallers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		there := &fakeSharedStore{}
		r := newFixture(t, there.in)
		var first intake.Receipt
		there.atClaim = func() {
			there.atClaim = nil
			first = r.accepted(request("u", "k"))
		}
		if got := r.accepted(request("u", "k")); got.ID != first.ID || !got.Duplicate {
			t.Errorf("got %+v, want the job %s", got, first.ID)
		}
		there.expectCalls(t, "claim k", "claim k", "stored k")
		r.backlog(1, 0)
	})
}

func TestRerunReplacesItsOriginalInTheSharedStore(t *testing.T) {
	bubble(t, func(t *testing.T) {
		there := &fakeSharedStore{}
		r := newFixture(t, there.in)
		id := r.accepted(request("u", "k")).ID
		r.end(id, job.Completed, true)
		there.told, there.claimed = nil, &intake.Remote{ID: id, Status: job.Completed}
		got, err := r.intake.Redrive(t.Context(), id)
		if err != nil || got.Duplicate {
			t.Errorf("got %+v, %v", got, err)
		}
		there.expectCalls(t, "claim k", "stored k")
	})
}
