package pace

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Metering configures the limits that depend on what a job costs and on its API key. With the zero Metering, every job counts
// the same and no job is inspected.
type Metering struct {
	// CostPerMinute limits the total cost of a target's dispatches; 0 means no limit.
	CostPerMinute float64
	// LLMTokens makes a job's cost its number of tokens: estimated from the request, and corrected by the response.
	LLMTokens bool
	// Weights sets each user's share of the target relative to other users.
	Weights Weights
	// LearnLimits paces each API key by the rate-limit headers of its responses.
	LearnLimits bool
	// StartRPS, if positive, is the rate at which the queued jobs of each API key start. The rate rises while requests succeed.
	StartRPS float64
}

// Enabled reports whether any field is set.
func (m *Metering) Enabled() bool { return *m != Metering{} }

// Weights maps user IDs to weights. Unlike a map, it is immutable and comparable. The zero Weights has no entries.
type Weights struct {
	encoded string // weight, space, user ID and NUL for each user, sorted by user ID
}

// NewWeights returns the given weights. It omits user IDs with a NUL character, which no job can have.
func NewWeights(byUser map[string]float64) Weights {
	var b strings.Builder
	for _, user := range slices.Sorted(maps.Keys(byUser)) {
		if !strings.ContainsRune(user, 0) {
			b.WriteString(strconv.FormatFloat(byUser[user], 'g', -1, 64) + " " + user + "\x00")
		}
	}
	return Weights{b.String()}
}

// Map returns a new map of the weights by user ID, or nil if there are none.
func (w Weights) Map() map[string]float64 {
	if w.encoded == "" {
		return nil
	}
	byUser := map[string]float64{}
	for entry := range strings.SplitSeq(strings.TrimSuffix(w.encoded, "\x00"), "\x00") {
		weight, user, _ := strings.Cut(entry, " ")
		byUser[user], _ = strconv.ParseFloat(weight, 64) // NewWeights formatted it
	}
	return byUser
}
