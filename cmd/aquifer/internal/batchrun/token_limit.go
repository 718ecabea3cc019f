package batchrun

import (
	"slices"
	"strconv"
)

// maxLimits is how many different token limits a run adds to the journal, and how many of the latest it looks under.
const maxLimits = 16

// limitFields are the names of a request's limit on output tokens.
var limitFields = []string{"max_tokens", "max_completion_tokens", "max_output_tokens"}

// tokenLimit is a request's limit on output tokens. The zero value is no limit.
type tokenLimit struct {
	Field  string `json:"field"`
	Tokens int64  `json:"tokens"`
}

// cutLimit returns the limit of a request, and its other members.
func cutLimit(body []byte) (limit tokenLimit, rest []member) {
	members, _ := membersOf(body) // the input has been checked
	for i, m := range members {
		if !slices.Contains(limitFields, m.name) {
			continue
		}
		if n, err := strconv.ParseInt(string(m.value), 10, 64); err == nil && n > 0 {
			return tokenLimit{m.name, n}, slices.Delete(members, i, i+1)
		}
	}
	return tokenLimit{}, members
}

// addLimit records a limit under which the journal may have results.
func (j *journal) addLimit(limit tokenLimit) error {
	if slices.Contains(j.latestLimits(), limit) {
		return nil
	}
	j.limits = append(j.limits, limit)
	_, err := j.append(annotation{Limit: &limit})
	return err
}

func (j *journal) latestLimits() []tokenLimit { return j.limits[max(len(j.limits)-maxLimits, 0):] }

// guessLimit records the limit of an output that came without a journal. If that cut off any answer, the longest one shows it.
func (j *journal) guessLimit(longest int64) error {
	for _, field := range limitFields {
		if longest > 0 {
			if err := j.addLimit(tokenLimit{field, longest}); err != nil {
				return err
			}
		}
	}
	return nil
}

// reuseEquivalents gives a request without a result that of an earlier request with the same meaning. Above all, a whole answer
// serves under any token limit that it fits into, so a higher limit pays only for the answers that were cut off.
func reuseEquivalents(in *input, j *journal) error {
	if len(j.others) > 0 {
		err := in.each(func(r request) error {
			if r.Key == "" || j.has(r.Key) {
				return nil
			}
			k, err := j.findEquivalent(r)
			if err != nil || k == (key{}) {
				return err
			}
			return j.copyResult(k, r.Key)
		})
		if err != nil {
			return err
		}
	}
	for _, limit := range in.limits {
		if err := j.addLimit(limit); err != nil {
			return err
		}
	}
	return nil
}

// findEquivalent returns the key of a result that serves a request, or the zero key.
func (j *journal) findEquivalent(r request) (key, error) {
	if own, _ := parseKey(r.Key); j.has(r.Key) {
		return own, nil
	}
	current, rest := cutLimit(r.Body)
	for _, earlier := range slices.Backward(append([]tokenLimit{{}}, j.latestLimits()...)) {
		if earlier == current {
			continue
		}
		members := rest
		if earlier.Field != "" {
			members = append(slices.Clip(rest), member{earlier.Field, strconv.AppendInt(nil, earlier.Tokens, 10)})
		}
		k := keyOf(j.endpoint, objectOf(members)).occurrence(r.Repeat)
		if !j.isSpare(k) {
			continue
		}
		result, err := j.get(k.String())
		if err != nil {
			return key{}, err
		}
		if servesUnder(completionIn(result), earlier.Tokens, current.Tokens) {
			return k, nil
		}
	}
	return key{}, nil
}

// servesUnder reports whether an answer that was written under one limit is also the answer under another. 0 is no limit.
func servesUnder(c completion, earlier, current int64) bool {
	_, tokens := c.tokens()
	switch {
	case earlier == current: // only the field's name has changed
		return true
	case c.isCutOff():
		return false
	case tokens == nil:
		return current == 0 || earlier > 0 && earlier < current
	}
	_, reason := c.text()
	reachedLimit := reason == "" && earlier > 0 && *tokens == earlier // the rows of v0.4.0 have no other sign
	return !reachedLimit && (current == 0 || *tokens <= current)
}

// isSpare reports whether the journal has a result for a request that the run does not ask for.
func (j *journal) isSpare(k key) bool {
	_, ok := j.others[k]
	return ok
}

// copyResult stores a result and its edits under another key too.
func (j *journal) copyResult(from key, to string) error {
	r, err := j.get(from.String())
	if err != nil {
		return err
	}
	edits, err := j.editsOf(from)
	if err != nil {
		return err
	}
	k, _ := parseKey(to)
	if err := j.setEdits(k, edits); err != nil {
		return err
	}
	r.CustomID = to
	return j.put(r)
}
