package intake_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Bytes that were admitted but not stored are returned. Otherwise a user whose large jobs are rejected by a backlog limit could
// lock out other users.
func TestRejectedJobsUseNoDiskBudget(t *testing.T) {
	for name, hinder := range map[string]func(r *fixture){
		"the node refuses":    func(r *fixture) { r.rejection = fault.New(fault.Overloaded, "no") },
		"the user is refused": func(r *fixture) { r.userRejections = map[string]error{"u": fault.New(fault.Overloaded, "no")} },
		"the target is full":  func(r *fixture) { r.budget = 1 },
		"the store refuses": func(r *fixture) {
			r.intake.Store = hookedStore{Store: r.Store, insert: func(context.Context) error { return store.ErrFull }}
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newFixture(t)
				r.accepted(request("u", "first"))
				before := r.bytes
				if before <= 0 {
					t.Fatalf("a stored job takes %d bytes", before)
				}
				hinder(r)
				if _, err := r.submit(request("u", "k")); err == nil {
					t.Fatal("accepted")
				}
				if r.bytes != before {
					t.Errorf("it takes %d bytes", r.bytes-before)
				}
			})
		})
	}
}

// Retry-After grows with each rejection while the disk is full. The first stored job resets it.
func TestTheWaitForAFullDiskGrows(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, full := newFixture(t), true
		r.intake.Store = hookedStore{Store: r.Store, insert: func(context.Context) error {
			if full {
				return store.ErrFull
			}
			return nil
		}}
		for round := range 2 {
			full = true
			for i, want := range []time.Duration{5, 10, 20, 40, 60, 60} {
				_, err := r.submit(request("u", fmt.Sprintf("k%d-%d", round, i)))
				f := r.fails(err, fault.Unavailable)
				if f.RetryAfter != want*time.Second || f.Limit == nil || f.Limit.Reason != "disk_full" {
					t.Errorf("rejection %d: %v, %+v", i, f.RetryAfter, f.Limit)
				}
			}
			full = false
			r.accepted(request("u", fmt.Sprint("fine-", round)))
		}
	})
}
