package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"
)

// Broadcast repeats a client's request, with the given body, at every other member and discards the responses. Delivery is
// best effort: Broadcast returns when every member has responded or failed, at the latest after timeout. Broadcast does nothing
// for a request that another node has forwarded.
func (f *Forwarder) Broadcast(r *http.Request, body []byte, timeout time.Duration) {
	if Forwarded(r.Context()) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), timeout)
	defer cancel()
	r = r.WithContext(ctx)
	var sending sync.WaitGroup
	for _, m := range f.holders(f.Owners.candidates.get(), nil) {
		sending.Go(func() {
			resp, err := f.send(r, m, Call{Body: body}, Hop{From: f.self()})
			if err != nil {
				f.Logger.DebugContext(ctx, "broadcast to member failed", "member", m.ID, "route", r.Pattern, "error", err)
				return
			}
			resp.discard()
		})
	}
	sending.Wait()
}

// Fetch sends a GET for path to the other members in turn, and passes the body of each 200 response to read until read returns
// nil. timeout applies to each member. Fetch returns the members' errors if no call of read succeeds, and nil if there is no
// other member.
func (f *Forwarder) Fetch(ctx context.Context, path string, timeout time.Duration, read func(io.Reader) error) error {
	var failures error
	for _, m := range f.holders(f.Owners.candidates.get(), nil) {
		err := f.fetchFrom(ctx, m, path, timeout, read)
		if err == nil {
			return nil
		}
		failures = errors.Join(failures, fmt.Errorf("member %s: %w", m.ID, err))
	}
	return failures
}

func (f *Forwarder) fetchFrom(ctx context.Context, m Member, path string, timeout time.Duration, read func(io.Reader) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	resp, err := f.request(ctx, m, http.MethodGet, path, Call{})
	if err != nil {
		return err
	}
	defer resp.close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("status %d", resp.StatusCode)
	}
	return read(resp.Body)
}
