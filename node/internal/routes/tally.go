package routes

import (
	"cmp"
	"container/list"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/worker"
)

// maxTallies limits the tallies to about 3 MB. A new one replaces the least recently used.
const maxTallies = 4096

// tallyKey selects the calls of a route with one job.Request.LimitKey.
type tallyKey struct {
	route string
	limit job.Tenant
	user  job.Tenant // zero for all users
}

// tally counts calls for GET /routes. Unlike a history, it does not expire and decides nothing. Service.mu guards it.
type tally struct {
	Counts
	key      tallyKey
	waits    histogram
	position *list.Element // in Service.recent
}

// Counts describes the calls with one API key and model whose clients have waited for the response.
type Counts struct {
	// Key is a short hash of the API key and the account, or "" without either. Model is a path if the calls name no model.
	Key, Model string
	InFlight   int
	// OpenSockets counts the WebSockets that are open. Their handshakes count as calls.
	OpenSockets int
	// Calls counts the requests whose wait is over. Failed counts those that got an error or a status of 400 or more.
	Calls, Failed int64
	// Throttled counts the rejections that did not reach a client.
	Throttled                 int64
	InputTokens, OutputTokens int64
	// Waited is the sum of the times from the arrival of a call to the start of its last attempt.
	Waited time.Duration
}

// tallyOf returns the tally of a key, and adds one for the request if there is none. The caller holds s.mu.
func (s *Service) tallyOf(key tallyKey, q *job.Request) *tally {
	if t := s.tallies[key]; t != nil {
		s.recent.MoveToBack(t.position)
		return t
	}
	if len(s.tallies) >= maxTallies {
		delete(s.tallies, s.recent.Remove(s.recent.Front()).(*tally).key)
	}
	t, acct := &tally{key: key}, account(q)
	t.Key, t.Model = shortKey(q, acct), strings.Clone(strings.TrimSuffix(q.Call.Resource, acct))
	t.position, s.tallies[key] = s.recent.PushBack(t), t
	return t
}

// shortKey hashes a request's API key and account. Without an account, the default user ID has the same digits.
func shortKey(q *job.Request, account string) string {
	key := apiKeyOf(q)
	if key+account == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(key + account))
	return hex.EncodeToString(sum[:4])
}

// attemptID identifies an attempt of a job.
type attemptID struct {
	job    job.ID
	number int
}

// countAttempt adds an attempt that has ended to w's tallies. The caller holds Service.mu.
func (w *waiter) countAttempt(a worker.Answer) {
	id := attemptID{w.id, a.Attempt}
	repeated := w.service.counted == id // the waiters of one job get its attempt one after another
	w.service.counted = id
	for _, t := range w.tallies {
		if t.InFlight--; repeated {
			continue
		}
		if !a.RetryAt.IsZero() && a.Class == "" {
			t.Throttled++
		}
		t.InputTokens += int64(a.Usage.Input)
		t.OutputTokens += int64(a.Usage.Output)
	}
}

// countCall adds the outcome of Do to w's tallies.
func (w *waiter) countCall(res Result, err error) {
	if w.history == nil { // the request is asynchronous
		return
	}
	w.service.mu.Lock()
	defer w.service.mu.Unlock()
	waited := max(cmp.Or(w.sentAt, time.Now()).Sub(w.arrived), 0)
	for _, t := range w.tallies {
		t.Calls++
		t.Waited += waited
		t.waits.add(waited)
		if err != nil && !errors.Is(err, context.Canceled) || res.Response != nil && res.Response.Status >= http.StatusBadRequest {
			t.Failed++
		}
		if w.gaveUp && res.Response != nil { // the client has got the last rejection
			t.Throttled = max(t.Throttled-1, 0)
		}
	}
}

// histogram counts durations of up to an hour. Bucket 0 holds those below 1 ms, and each further one is 19 % wider than the last.
type histogram struct {
	buckets [22*bucketsPerDoubling + 1]uint32
	longest time.Duration
}

const bucketsPerDoubling = 4

func (h *histogram) add(d time.Duration) {
	at := 0
	if d >= time.Millisecond {
		at = min(1+int(math.Log2(float64(d)/float64(time.Millisecond))*bucketsPerDoubling), len(h.buckets)-1)
	}
	if h.buckets[at]++; h.buckets[at] == math.MaxUint32 {
		for i := range h.buckets {
			h.buckets[i] /= 2
		}
	}
	h.longest = max(h.longest, d)
}

// quantile returns the duration that the fraction q of all durations does not exceed, within 10 %.
func (h *histogram) quantile(q float64) time.Duration {
	var total, seen float64
	for _, n := range h.buckets {
		total += float64(n)
	}
	for at, n := range h.buckets {
		if seen += float64(n); seen < q*total {
			continue
		}
		if at > 0 {
			return min(time.Duration(math.Exp2((float64(at)-0.5)/bucketsPerDoubling)*float64(time.Millisecond)), h.longest)
		}
		break
	}
	return 0
}
