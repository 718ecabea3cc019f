package batches

import (
	"fmt"
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

// progress is the state of a batch. Each line before Next is either open or counted, and no other line has a job.
type progress struct {
	Next int     `cbor:"1,keyasint,omitempty"`
	Open lineSet `cbor:"2,keyasint,omitempty"`

	Completed    int   `cbor:"3,keyasint,omitempty"`
	Failed       int   `cbor:"4,keyasint,omitempty"`
	InputTokens  int64 `cbor:"5,keyasint,omitempty"`
	OutputTokens int64 `cbor:"6,keyasint,omitempty"`
	OutputBytes  int64 `cbor:"7,keyasint,omitempty"` // the size of the output file
	ErrorBytes   int64 `cbor:"8,keyasint,omitempty"`

	CachedTokens    int64 `cbor:"17,keyasint,omitempty"`
	ReasoningTokens int64 `cbor:"18,keyasint,omitempty"`

	CancellingAt int64 `cbor:"9,keyasint,omitempty"`  // Unix ms
	Overdue      bool  `cbor:"10,keyasint,omitempty"` // a line has failed because the completion window ended

	// Field 30 is reserved: an earlier release has used it.

	// Awaited holds the lines that had a job when a driver last stopped. Until AwaitUntil, in Unix ms, they get no other (handoff.go).
	Awaited    lineSet `cbor:"19,keyasint,omitempty"`
	AwaitUntil int64   `cbor:"20,keyasint,omitempty"`

	// The following fields are those of batchwire.Details. LastErrorKind is the status or code of LastError.

	Limit         string  `cbor:"11,keyasint,omitempty"`
	RPS           float64 `cbor:"12,keyasint,omitzero"`
	DrainMS       int64   `cbor:"23,keyasint,omitempty"`
	Waiting       string  `cbor:"13,keyasint,omitempty"`
	LastError     string  `cbor:"14,keyasint,omitempty"`
	LastErrorKind string  `cbor:"15,keyasint,omitempty"`
	SameErrors    int     `cbor:"16,keyasint,omitempty"`

	FailedResponses int `cbor:"24,keyasint,omitempty"`
}

// count adds the result of a line, which takes size bytes in its file. The status alone decides which file that is.
func (p *progress) count(r *result, size int64, found findings) {
	p.InputTokens, p.OutputTokens = p.InputTokens+found.input, p.OutputTokens+found.output
	p.CachedTokens, p.ReasoningTokens = p.CachedTokens+found.cached, p.ReasoningTokens+found.reasoning
	if r.succeeded() {
		p.Completed++
		p.OutputBytes += size
		if found.failure == "" {
			p.SameErrors = 0
			return
		}
		p.FailedResponses++
		message := fmt.Sprintf("%d %.300s", r.response().Status, found.failure)
		p.noteError(message, message) // the status does not tell two such errors apart
		return
	}
	p.Failed++
	p.ErrorBytes += size
	kind, message := r.failure()
	p.Overdue = p.Overdue || kind == batchwire.CodeExpired
	if kind == batchwire.CodeCancelled && p.CancellingAt != 0 { // it would hide why a user has cancelled the batch
		return
	}
	p.noteError(kind, message)
}

func (p *progress) noteError(kind, message string) {
	if kind != p.LastErrorKind {
		p.SameErrors = 0
	}
	p.LastErrorKind, p.LastError = kind, message
	p.SameErrors++
}

// lineSet is a set of line numbers, as sorted and disjoint ranges. Lines finish roughly in order, so there are few.
type lineSet []lineRange

// lineRange holds the numbers from From up to, but without, To.
type lineRange struct {
	_        struct{} `cbor:",toarray"`
	From, To int
}

// extend adds a range that follows all others.
func (s *lineSet) extend(from, to int) {
	if last := len(*s) - 1; last >= 0 && (*s)[last].To == from {
		(*s)[last].To = to
	} else {
		*s = append(*s, lineRange{From: from, To: to})
	}
}

// find returns the index of the range that holds n.
func (s *lineSet) find(n int) (at int, found bool) {
	at, _ = slices.BinarySearchFunc(*s, n, func(r lineRange, n int) int { return r.To - 1 - n })
	return at, at < len(*s) && (*s)[at].From <= n
}

func (s *lineSet) has(n int) bool {
	_, found := s.find(n)
	return found
}

func (s *lineSet) remove(n int) {
	if at, found := s.find(n); found {
		r := (*s)[at]
		rest := slices.DeleteFunc([]lineRange{{From: r.From, To: n}, {From: n + 1, To: r.To}}, func(r lineRange) bool { return r.From == r.To })
		*s = slices.Replace(*s, at, at+1, rest...)
	}
}

func (s *lineSet) size() (n int) {
	for _, r := range *s {
		n += r.To - r.From
	}
	return n
}

// numbers returns the set's numbers in ascending order.
func (s *lineSet) numbers() (all []int) {
	for _, r := range *s {
		all = appendRange(all, r.From, r.To)
	}
	return all
}

func appendRange(list []int, from, to int) []int {
	for n := from; n < to; n++ {
		list = append(list, n)
	}
	return list
}
