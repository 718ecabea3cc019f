// Package kinds learns what a site's requests cost from their methods and URLs, in bounded memory.
//
// Requests start as one kind for each shape: the method, the depth of the path, and whether there is an extension and a query. A word, such
// as "blame" in the third segment or "action=history", gets a kind of its own once its requests are clearly slower or faster than the
// others of their kind. So does a segment that many of them have. Numbers, hashes and invented names create no kinds.
//
// A named operation, such as an MCP tool, is a kind from its first request on, because its URL says nothing about its cost.
//
// Up to 128 MCP tools, JSON-RPC methods and GraphQL operations are such kinds, if the name is in the body's first 16
// KiB.
//
// The package has no clock, goroutine or lock.
package kinds

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"
)

const (
	// maxSplits bounds the kinds that words have created. The least recently used one makes room.
	maxSplits = 128
	// maxOperations bounds the kinds of operations. One makes room if it has had none of the last staleSamples samples.
	maxOperations, staleSamples = 128, 1024
	// A word splits a kind if the durations with and without it differ by splitFactor, and by splitScore standard errors.
	splitFactor, splitScore = 2.5, 4
	// A segment splits a kind if minCommon of its recent requests have it, and at least one in commonShare.
	minCommon, commonShare = 3, 4
	// minVariance keeps a few similar durations from looking precise. It applies to their logarithms.
	minVariance = 0.1
)

// Table holds the kinds of one site. The zero Table is ready for use. It is not safe for concurrent use.
type Table struct {
	shapes     map[shape]*Kind
	operations map[string]*Kind
	splits     []*Kind
	learned    uint64 // samples so far
	lastID     uint32
}

// Of returns the kind of a request. It may change with each call of Learn.
func (t *Table) Of(u *URL) *Kind {
	k := t.rootOf(u)
	for i := 0; i < len(k.children); i++ {
		if child := k.children[i]; u.words.has(child.word) {
			k, i = child, -1
		}
	}
	return k
}

// rootOf returns the kind of a request's operation if there is room for it, and otherwise that of its shape.
func (t *Table) rootOf(u *URL) *Kind {
	if t.shapes == nil {
		t.shapes, t.operations = make(map[shape]*Kind), make(map[string]*Kind)
	}
	name := u.Operation.Name
	k := t.operations[name]
	if k == nil && name != "" && len(t.operations) < maxOperations {
		k = t.newKind()
		k.operation, t.operations[name] = name, k
	}
	if k = cmp.Or(k, t.shapes[u.shape]); k == nil {
		k = t.newKind()
		t.shapes[u.shape] = k
	}
	return k
}

func (t *Table) newKind() *Kind {
	t.lastID++
	return &Kind{ID: t.lastID, usedAt: t.learned}
}

// Learn records a successful request. If that splits its kind, Learn returns that kind, which has lost some of its URLs.
func (t *Table) Learn(u *URL, m Measurement) (split *Kind) {
	k := t.Of(u)
	t.learned++
	k.usedAt, t.rootOf(u).usedAt = t.learned, t.learned
	if k.operation != u.Operation.Name { // there was no room for it
		maps.DeleteFunc(t.operations, func(_ string, other *Kind) bool { return t.learned-other.usedAt > staleSamples })
	}
	s := sample{words: u.words, took: m.Took, company: m.Company, waited: m.Waited, log: logOf(m.Took)}
	if m.Waited && k.longest > 0 {
		s.took = min(s.took, k.longest)
	}
	wasOutlier := k.outlier
	k.outlier = math.Abs(s.log-logOf(k.cost)) > math.Ln2
	k.add(s, m.Rebase)
	word := k.commonSegment(u)
	if word == 0 && (k.outlier || wasOutlier) { // the word may be that of the majority, and so in the sample after an outlier
		word = k.tellingWord(&s.words)
	}
	if word == 0 {
		return nil
	}
	t.split(k, word)
	return k
}

// logOf returns the logarithm of a duration. It ignores differences of a few milliseconds.
func logOf(d time.Duration) float64 { return math.Log((d + 10*time.Millisecond).Seconds()) }

// commonSegment returns a segment of u that many of the kind's recent requests have, but that the kind does not require. It returns 0 if
// there is none.
func (k *Kind) commonSegment(u *URL) uint16 {
	for at, word := range u.words[:min(u.shape.depth, maxSegments)] {
		if k.requires(word) || k.operation != "" { // each operation would spend splits on the same path
			continue
		}
		n := 0
		for i := range k.recent {
			if k.recent[i].words[at] == word {
				n++
			}
		}
		if n >= minCommon && n*commonShare >= len(k.recent) {
			return word
		}
	}
	return 0
}

func (k *Kind) requires(word uint16) bool {
	return k != nil && (k.word == word || k.parent.requires(word))
}

// tellingWord returns the one of the given words that best separates the kind's recent durations, or 0 if none does so clearly.
func (k *Kind) tellingWord(candidates *words) (best uint16) {
	bestScore := float64(splitScore)
	for _, word := range candidates {
		if word == 0 {
			break
		}
		if score := separation(k.partition(word)); score > bestScore {
			best, bestScore = word, score
		}
	}
	return best
}

// partition sums the recent durations with and without a word.
func (k *Kind) partition(word uint16) (with, without moments) {
	for i := range k.recent {
		if s := &k.recent[i]; s.words.has(word) {
			with.add(s.log)
		} else {
			without.add(s.log)
		}
	}
	return with, without
}

// costsAlike reports whether a word seems to make no difference to the duration.
func (k *Kind) costsAlike(word uint16) bool {
	with, without := k.partition(word)
	return without.n > 0 && math.Abs(with.sum/with.n-without.sum/without.n) < math.Log(splitFactor)/2
}

type moments struct{ n, sum, squares float64 }

func (m *moments) add(x float64) { m.n, m.sum, m.squares = m.n+1, m.sum+x, m.squares+x*x }

// separation returns the distance of two means in standard errors, or 0 if it is below splitFactor.
func separation(a, b moments) float64 {
	if min(a.n, b.n) < 2 {
		return 0
	}
	distance := math.Abs(a.sum/a.n - b.sum/b.n)
	if distance < math.Log(splitFactor) {
		return 0
	}
	variance := (a.squares - a.sum*a.sum/a.n + b.squares - b.sum*b.sum/b.n) / (a.n + b.n - 2)
	return distance / math.Sqrt((variance+minVariance)*(1/a.n+1/b.n))
}

// split moves the URLs with a word to a new kind. Both kinds keep their own samples, and the one with more keeps the ID.
func (t *Table) split(k *Kind, word uint16) {
	child := t.newKind()
	child.parent, child.word, child.operation = k, word, k.operation
	k.children = append(k.children, child)
	samples := slices.Concat(k.quiet, k.recent[k.next:], k.recent[:k.next])
	quiet, alike := k.quiet, k.costsAlike(word)
	k.history = history{}
	for _, s := range samples {
		if s.words.has(word) {
			child.restore(s)
		} else {
			k.restore(s)
		}
	}
	for _, part := range [...]*Kind{k, child} {
		for i := 0; alike && i < len(quiet); i++ { // a part's own samples may all be from an overload
			if !slices.Contains(part.quiet, quiet[i]) {
				part.addQuiet(quiet[i])
			}
		}
	}
	if len(child.recent) > len(k.recent) {
		child.ID, k.ID = k.ID, child.ID
	}
	if t.splits = append(t.splits, child); len(t.splits) > maxSplits {
		t.mergeLeastUsed()
	}
}

// mergeLeastUsed returns the URLs of one kind to its parent.
func (t *Table) mergeLeastUsed() {
	var least *Kind
	for _, k := range t.splits {
		if len(k.children) == 0 && (least == nil || k.usedAt < least.usedAt) {
			least = k
		}
	}
	isLeast := func(k *Kind) bool { return k == least }
	t.splits, least.parent.children = slices.DeleteFunc(t.splits, isLeast), slices.DeleteFunc(least.parent.children, isLeast)
}
