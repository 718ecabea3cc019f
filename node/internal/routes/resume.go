package routes

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/relay"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// fingerprint identifies the requests of one tenant that an SDK could have sent as tries of one call.
type fingerprint [sha256.Size]byte

// fingerprintOf covers every credential, because a target may take its API key from any header. Of the other headers it covers only
// those that select the form of the response. SDKs and proxies change many others with each try.
func fingerprintOf(q *job.Request) (f fingerprint) {
	h := sha256.New()
	fmt.Fprintf(h, "%q %q %q %q", q.Route, q.UserID, q.Method, q.URL)
	for _, header := range q.Headers {
		if isCredential(header) || slices.Contains([]string{"Accept", "Accept-Encoding", "Content-Type", "Range"}, header.Name) {
			fmt.Fprintf(h, " %q %q", header.Name, header.Value)
		}
	}
	fmt.Fprint(h, "\n")
	h.Write(q.Body)
	h.Sum(f[:0])
	return f
}

// orphan keeps the call of a client that has gone for the route's ResumeFor, and cancels it then. If offer is set, a retry may take
// it over. orphan returns false if the call cannot be resumed.
func (w *waiter) orphan(ctx context.Context, offer bool) bool {
	s := w.service
	if !w.relay.Resumable {
		return false
	}
	w.relay.Park()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.orphans == nil {
		return false
	}
	if !offer {
		w.fingerprint = fingerprint{}
	}
	if w.progress.ended {
		w.history.waiters.Remove(w.position)
	}
	s.orphans[w.fingerprint] = append(s.orphans[w.fingerprint], w)
	ctx = context.WithoutCancel(ctx)
	w.expiry = time.AfterFunc(w.route.ResumeFor, func() { w.expire(ctx) })
	return true
}

// expire cancels an orphan's job, unless a client has read its response within ResumeFor.
func (w *waiter) expire(ctx context.Context) {
	s := w.service
	unattended := w.relay.Unattended()
	s.mu.Lock()
	if w.expiry != nil && s.orphans != nil && unattended < w.route.ResumeFor {
		w.expiry.Reset(w.route.ResumeFor - unattended)
		s.mu.Unlock()
		return
	}
	owned, ended := s.removeOrphan(w), w.progress.ended
	s.mu.Unlock()
	if !owned { // a retry has taken it over
		return
	}
	w.unregister()
	if w.relay.Leave(); !ended && unattended > 0 {
		s.cancel(ctx, w.id, job.ReasonCancelled)
	}
}

// removeOrphan reports whether w was an orphan. The caller holds s.mu.
func (s *Service) removeOrphan(w *waiter) bool {
	if w.expiry == nil {
		return false
	}
	w.expiry.Stop()
	w.expiry = nil
	if rest := slices.DeleteFunc(s.orphans[w.fingerprint], func(other *waiter) bool { return other == w }); len(rest) > 0 {
		s.orphans[w.fingerprint] = rest
	} else {
		delete(s.orphans, w.fingerprint)
	}
	return true
}

// expireOrphans cancels the orphans of a node that is shutting down, and keeps no more.
func (s *Service) expireOrphans() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, list := range s.orphans {
		for _, w := range list {
			w.expiry.Reset(0)
		}
	}
	s.orphans = nil
}

// takeOver makes w the client of the oldest orphan with its fingerprint, in that orphan's place. It returns the job's response if
// the job has ended. ok is false if there is no orphan, or if its call has failed in a way that the SDK would retry.
func (w *waiter) takeOver(ctx context.Context) (_ *relay.Response, ok bool) {
	s := w.service
	s.mu.Lock()
	var old *waiter
	if list := s.orphans[w.fingerprint]; len(list) > 0 {
		old = list[0]
		s.removeOrphan(old)
	}
	s.mu.Unlock()
	if old == nil {
		return nil, false
	}
	defer old.relay.Leave()
	defer old.unregister()
	var resp *relay.Response
	held, err := s.cfg.Store.Get(context.WithoutCancel(ctx), old.id)
	if err == nil {
		resp, err = w.join(held)
	}
	if err != nil || resp != nil && resp.Status >= http.StatusInternalServerError {
		w.relay.Leave()
		return nil, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	w.history.waiters.MoveAfter(w.position, old.position)
	w.ahead = old.ahead
	return resp, true
}
