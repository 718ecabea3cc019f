package pauses

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// OverridePrefix starts the name under which a record is stored as an override. No host has such a name.
const OverridePrefix = "backend@"

// writeTimeout is how long a request waits for its change to be stored.
const writeTimeout = 10 * time.Second

func loadRecords(ctx context.Context, from store.Overrides) (records, error) {
	overrides, err := from.Overrides(ctx, time.Now())
	if err != nil {
		return nil, fmt.Errorf("load paused backends: %w", err)
	}
	stored := make(records)
	for name, o := range overrides {
		if key, ok := strings.CutPrefix(name, OverridePrefix); ok {
			stored[key] = record{Paused: o.Paused, At: o.SetAt}
		}
	}
	return stored, nil
}

// save stores the records that have changed. A write that has started continues after the timeout.
func (s *Service) save(ctx context.Context, timeout time.Duration) (err error) {
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	done := make(chan error, 1)
	select {
	case s.saving <- struct{}{}:
		go func() {
			defer func() { <-s.saving }()
			done <- s.writeChanges(context.WithoutCancel(ctx))
		}()
	case <-waiting.Done():
	}
	select {
	case err = <-done:
	case <-waiting.Done():
		err = waiting.Err()
	}
	var notApplied *fault.Error // from Hosts
	if err == nil || errors.As(err, &notApplied) {
		return err
	}
	const detail = "the change is in effect, but a restart may undo it until the node can store it"
	return &fault.Error{Kind: fault.Unavailable, Detail: detail, RetryAfter: time.Second, Err: err}
}

// writeChanges makes the store match the records. The caller holds the saving slot.
func (s *Service) writeChanges(ctx context.Context) error {
	current := s.current()
	commands := sync.OnceValue(current.limits)
	for key, r := range current {
		if r == s.stored[key] {
			continue
		}
		if s.awaitsApply(key, r) {
			if err := s.applyToHost(ctx, key, r, commands()); err != nil {
				return err
			}
			s.applied.Store(key, r)
		}
		// A store deletes an override without a pause or a limit. The limit, which nothing reads, keeps a resume stored.
		o := store.Override{Paused: r.Paused, SetAt: r.At, MaxConcurrent: 1}
		if err := s.cfg.Store.Override(ctx, OverridePrefix+key, o); err != nil {
			return err
		}
		s.stored[key] = r
	}
	for key := range s.stored {
		if _, kept := current[key]; kept {
			continue
		}
		if err := s.cfg.Store.Override(ctx, OverridePrefix+key, store.Override{}); err != nil {
			return err
		}
		delete(s.stored, key)
		s.applied.Delete(key)
	}
	return nil
}
