package sitesession

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// transcriptOverhead approximates the size of an empty transcript, in bytes.
	transcriptOverhead = 1 << 10
	// maxTranscripts bounds the memory of a Ledger, and half of it the transcripts of one visitor.
	maxTranscripts = 100_000
	// checkStep is how many bytes a visitor's transcripts grow between two checks of the quota.
	checkStep = 1 << 20
)

// Ledger estimates how much of the store each visitor takes, from what this process has recorded. Above the quota, it deletes that
// visitor's own transcripts: the ended ones from the oldest, and only then the live ones from the largest, because an address may stand
// for many people. Expired transcripts are among the first, so it needs no expiry.
// It is safe for concurrent use once its fields are set.
type Ledger struct {
	// Quota returns the bytes that one visitor may take, and Delete deletes a transcript. Both may block.
	Quota  func() int64
	Delete func(session string)

	mu       sync.Mutex // guards the fields below and the accounts
	accounts map[string]*account
	count    int // of the transcripts in all accounts
}

type account struct {
	transcripts map[string]usage // by session
	bytes       int64
	checkedAt   int64 // bytes after the last check
	checking    bool
}

type usage struct {
	written, entries int64 // including what has been trimmed
	bytes            int64
	at               time.Time
	live             bool
}

// compare orders transcripts for deletion.
func (u usage) compare(other usage) int {
	switch {
	case u.live && other.live:
		return cmp.Compare(other.bytes, u.bytes)
	case u.live:
		return 1
	case other.live:
		return -1
	}
	return u.at.Compare(other.at)
}

// Growth is an append to a transcript.
type Growth struct {
	Bytes, Entries int64
	// Retained is the number of entries in the transcript afterwards, and MaxBytes its size limit or 0.
	Retained, MaxBytes int64
	// Live means that the session has a backend connection.
	Live bool
}

// Add counts an append. It does not block.
func (l *Ledger) Add(visitor, session string, g Growth) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.count >= maxTranscripts {
		l.forgetLightVisitors()
	}
	a := l.accountOf(visitor)
	u, known := a.transcripts[session]
	if !known {
		l.count++
	}
	a.bytes -= u.bytes
	u.written, u.entries, u.at, u.live = u.written+g.Bytes, u.entries+g.Entries, time.Now(), g.Live
	u.bytes = transcriptOverhead + u.written/max(u.entries, 1)*min(g.Retained, u.entries)
	u.bytes = min(u.bytes, cmp.Or(g.MaxBytes, u.bytes))
	a.transcripts[session] = u
	a.bytes += u.bytes
	if a.bytes >= a.checkedAt+checkStep && !a.checking {
		a.checking = true
		go l.enforce(a)
	}
}

func (l *Ledger) accountOf(visitor string) *account {
	if l.accounts == nil {
		l.accounts = make(map[string]*account)
	}
	if l.accounts[visitor] == nil {
		l.accounts[visitor] = &account{transcripts: make(map[string]usage)}
	}
	return l.accounts[visitor]
}

// forgetLightVisitors drops the accounts that have at most the average size.
func (l *Ledger) forgetLightVisitors() {
	var total int64
	for _, a := range l.accounts {
		total += a.bytes
	}
	average := total / int64(len(l.accounts))
	for visitor, a := range l.accounts {
		if a.bytes <= average {
			l.count -= len(a.transcripts)
			clear(a.transcripts)
			delete(l.accounts, visitor)
		}
	}
}

func (l *Ledger) enforce(a *account) {
	quota := l.Quota()
	for excess := l.takeExcess(a, quota); len(excess) > 0; excess = l.takeExcess(a, quota) {
		for _, session := range excess {
			l.Delete(session)
		}
	}
}

// takeExcess removes and returns the transcripts above the quota. It spares the last, which has a limit of its own. An empty result
// ends the check.
func (l *Ledger) takeExcess(a *account, quota int64) (excess []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	over := func() bool { return len(a.transcripts) > 1 && a.bytes > quota || len(a.transcripts) > maxTranscripts/2 }
	if over() {
		order := func(x, y string) int { return a.transcripts[x].compare(a.transcripts[y]) }
		for sessions := slices.SortedFunc(maps.Keys(a.transcripts), order); over(); sessions = sessions[1:] {
			a.bytes -= a.transcripts[sessions[0]].bytes
			delete(a.transcripts, sessions[0])
			excess = append(excess, sessions[0])
		}
	}
	l.count -= len(excess)
	a.checkedAt, a.checking = a.bytes, len(excess) > 0
	return excess
}
