package intake_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/earlycopy"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

func unknownKey(source string) error {
	return fmt.Errorf("%w: %w", intake.ErrKeyUnknown, fault.New(fault.Unavailable, "%s", source))
}

func peersReturn(found *intake.Remote, err error) func(*intake.Config) {
	return func(c *intake.Config) {
		c.FindOnPeers = func(context.Context, *job.Request) (*intake.Remote, func(), error) { return found, func() {}, err }
	}
}

// copyingStore is a store whose inserts that demand a copy fail with err. It accepts no other insert.
type copyingStore struct {
	intake.Store
	err        error
	durability store.Durability // that of the submission
}

func (s copyingStore) Insert(ctx context.Context, j *job.Job, d store.Durability) (store.Inserted, error) {
	switch {
	case ctx.Value(demandKey{}) == nil:
		return store.Inserted{}, errors.New("the key was not checked against the copies")
	case d != s.durability:
		return store.Inserted{}, errors.New("the job has lost its durability")
	case s.err != nil:
		return store.Inserted{}, s.err
	}
	return s.Store.Insert(ctx, j, store.Default)
}

func (s copyingStore) InsertBegun(ctx context.Context, j *job.Job, _ time.Time, d store.Durability) (store.Inserted, error) {
	return s.Insert(ctx, j, d)
}

func (copyingStore) Confirm(context.Context, job.ID) error { return nil }

func (copyingStore) CopyEarly(context.Context, *job.Snapshot, earlycopy.Claim) *earlycopy.Copy {
	return nil
}

type demandKey struct{}

func (copyingStore) DemandCopy(ctx context.Context) context.Context {
	return context.WithValue(ctx, demandKey{}, true)
}

func copiesReturn(err error) func(*intake.Config) { return copiesAt(store.Default, err) }

func copiesAt(d store.Durability, err error) func(*intake.Config) {
	return func(c *intake.Config) {
		s := copyingStore{c.Store, err, d}
		c.Store, c.Copies, c.CopiesInValkey = s, s, true
	}
}

func TestKeyIsAcceptedOnlyIfSomeSourceShowsThatItIsFree(t *testing.T) {
	type edits = []func(*intake.Config)
	peer, valkey := unknownKey("peer"), unknownKey("valkey")
	silent, free := peersReturn(nil, peer), peersReturn(nil, nil)
	claim := func(err error) func(*intake.Config) { return (&fakeSharedStore{fails: err}).in }
	for name, c := range map[string]struct {
		with edits
		sub  intake.Submission
		want error
	}{
		"silent peer":                 {with: edits{silent}, want: peer},
		"silent peer, claimed":        {with: edits{silent, claim(nil)}},
		"silent peer, no claim":       {with: edits{silent, claim(valkey)}, want: valkey},
		"free on peers, no claim":     {with: edits{free, claim(valkey)}},
		"no cluster, no claim":        {with: edits{claim(valkey)}, want: valkey},
		"silent peer, copied":         {with: edits{silent, copiesReturn(nil)}},
		"silent peer, no copy":        {with: edits{silent, copiesReturn(fault.New(fault.Unavailable, "away"))}, want: peer},
		"silent peer, too large":      {with: edits{silent, copiesReturn(fault.New(fault.Invalid, "large"))}, want: peer},
		"silent peer, sync and copy":  {with: edits{silent, copiesAt(store.Sync, nil)}, sub: intake.Submission{Durability: store.Sync}},
		"silent peer, to be rerouted": {with: edits{silent, claim(nil)}, sub: intake.Submission{DirectOnly: true, Reroutable: true}, want: peer},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newFixture(t, c.with...)
				c.sub.Request = &job.Request{UserID: "ada", KeyName: "k", Method: "GET", URL: "http://target.test/"}
				_, err := f.intake.Submit(t.Context(), c.sub)
				_, missing := f.Find(t.Context(), c.sub.Request.Key().Hash())
				if !errors.Is(err, c.want) || (missing == nil) != (c.want == nil) {
					t.Errorf("got %v, want %v; the store returned %v", err, c.want, missing)
				}
			})
		})
	}
}

// A forwarded request may arrive after its sender has given up, and its client has gone to another node.
func TestKeyOfAnAbandonedRequestIsStillChecked(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		hangUp := func(c *intake.Config) { c.Check = func(context.Context, *job.Request) error { cancel(); return nil } }
		f := newFixture(t, peersReturn(nil, nil), hangUp, (&fakeSharedStore{claimed: remoteJob(false)}).in)
		got, err := f.intake.Submit(ctx, intake.Submission{Request: &job.Request{KeyName: "k", URL: "http://target.test/"}})
		expectRemote(t, got, err)
	})
}

func TestUndecidedClaimIsReleased(t *testing.T) {
	bubble(t, func(t *testing.T) {
		shared := &fakeSharedStore{fails: unknownKey("valkey")}
		_, _ = newFixture(t, shared.in).intake.Submit(t.Context(), intake.Submission{Request: &job.Request{KeyName: "k", URL: "http://target.test/"}})
		shared.expectCalls(t, "claim k", "abandon k")
	})
}

func TestDuplicateOnAPeerHasItsResultKey(t *testing.T) {
	bubble(t, func(t *testing.T) {
		onPeer := remoteJob(false)
		onPeer.ResultKey = ""
		f := newFixture(t, peersReturn(onPeer, nil), (&fakeSharedStore{found: remoteJob(false)}).in)
		got, err := f.intake.Submit(t.Context(), intake.Submission{Request: &job.Request{KeyName: "k"}})
		expectRemote(t, got, err)
	})
}
