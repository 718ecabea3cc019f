package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// A job's key names its traits, so the clients, the sinks and the verdict need no table of them.
const (
	delayedSuffix = "-delayed" // due after jobDelay
	lateSuffix    = "-late"    // due soon after a takeover
	parkedSuffix  = "-parked"  // never due within a run
	cancelSuffix  = "-cancel"  // cancelled after cancelAfter
	slowSuffix    = "-slow"    // the target responds after slowFor
	flakySuffix   = "-flaky"   // the receiver fails the first webhook
	repeatSuffix  = "-repeat"  // submitted again after its acknowledgement
	demandSuffix  = "-demand"  // the client demands a copy
	bulkySuffix   = "-bulky"   // the body has 40 KB
	hugeSuffix    = "-huge"    // the body has 12 MB
)

const (
	jobDelay    = 4 * time.Second
	cancelAfter = time.Second
	slowFor     = 200 * time.Millisecond
)

const (
	durabilityHeader     = "X-Aqueduct-Durability"
	durabilityReplicated = "replicated"
)

func has(key, suffix string) bool { return strings.Contains(key, suffix) }

// delayOf returns the delay of a key's job.
func delayOf(key string) time.Duration {
	switch {
	case has(key, delayedSuffix):
		return jobDelay
	case has(key, lateSuffix):
		return defaultTakeover + 15*time.Second
	case has(key, parkedSuffix):
		return time.Hour
	}
	return 0
}

// bodyOf returns the body of a key's job.
func bodyOf(key string) string {
	const word = "work"
	switch {
	case has(key, bulkySuffix):
		return strings.Repeat(word, 40<<10/len(word))
	case has(key, hugeSuffix):
		return strings.Repeat(word, 12<<20/len(word))
	}
	return word
}

// jobMix chooses the traits of jobs.
type jobMix struct {
	rand   *rand.Rand
	demand bool // some clients demand a copy
}

// suffix returns the traits of the next job. A nil mix gives none.
func (m *jobMix) suffix() (s string) {
	if m == nil {
		return ""
	}
	s = [...]string{"", "", "", slowSuffix, slowSuffix, delayedSuffix, delayedSuffix, delayedSuffix + cancelSuffix}[m.rand.IntN(8)]
	if m.rand.IntN(4) == 0 {
		s += flakySuffix
	}
	if m.rand.IntN(4) == 0 {
		s += repeatSuffix
	}
	if m.rand.IntN(3) == 0 && m.demand {
		s += demandSuffix
	}
	return s
}

// cancel cancels an acknowledged job. It repeats the request after a 5xx, but not for ever: a job that was lost with its disk
// gets 502 while its node is down.
func (l *load) cancel(ctx context.Context, key string) {
	id := l.ledger.entry(l.ledger.number(key)).Job
	l.ledger.note(key, func(e *submission) { e.Cancelling = true })
	for try := 0; try < 8 && ctxtime.Sleep(ctx, cancelAfter); try++ {
		switch status, err := l.post(ctx, l.balancer.pick().url+"/jobs/"+id+"/cancel"); {
		case err != nil:
			l.ledger.fail("cancel: " + failureReason(err))
		case status == http.StatusOK:
			l.ledger.note(key, func(e *submission) { e.Cancelled = time.Now() })
			return
		case status == http.StatusNotFound:
			l.ledger.note(key, func(e *submission) { e.NotFound = time.Now() })
			fallthrough
		default:
			l.ledger.fail(fmt.Sprint("cancel: ", status))
			if status < http.StatusInternalServerError {
				return
			}
		}
	}
}

func (l *load) post(ctx context.Context, url string) (status int, err error) {
	resp, err := harness.Request{Method: http.MethodPost, URL: url}.Send(ctx, l.http, callTimeout)
	return resp.Status, err
}
