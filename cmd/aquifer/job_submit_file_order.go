package main

import (
	"cmp"
	"encoding/json/jsontext"
	"fmt"
	"regexp"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// orderGaps holds the first rejected line of each order key and of each group. A later line with that order key, or
// after that group, must not run without it.
type orderGaps map[gapKey]int

// gapKey is either an order key or a group. It belongs to a user, or to every user if that is empty.
type gapKey struct{ user, orderKey, group string }

// add records that the job on a line is missing from its order key and from its group.
func (g *orderGaps) add(line int, s client.Submission) {
	if *g == nil {
		*g = make(orderGaps)
	}
	for _, k := range []gapKey{{user: s.UserID, orderKey: s.OrderKey}, {user: s.UserID, group: s.Group}} {
		if k.orderKey != "" || k.group != "" {
			(*g)[k] = min(cmp.Or((*g)[k], line), line)
		}
	}
}

// addText is add for the text of an invalid line.
func (g *orderGaps) addText(line int, text []byte, o fileOverrides) {
	if draft, err := job.Parse(o.withUser(text), job.Hints{}); err == nil {
		_, group := job.GroupsOf(text)
		orderKey := cmp.Or(draft.OrderKey(), o.orderKey)
		g.add(line, client.Submission{UserID: draft.UserID(), OrderKey: orderKey, Group: cmp.Or(group, o.group)})
		return
	}
	for _, orderKey := range fieldValues(orderKeyMember, text) {
		g.add(line, client.Submission{OrderKey: cmp.Or(orderKey, o.orderKey)})
	}
	for _, group := range fieldValues(groupMember, text) {
		g.add(line, client.Submission{Group: cmp.Or(group, o.group)})
	}
}

// These find a field in a line that may not even be JSON.
var (
	orderKeyMember = regexp.MustCompile(`"order_key"` + memberValue)
	groupMember    = regexp.MustCompile(`"group"` + memberValue)
)

const memberValue = `\s*:\s*("(?:[^"\\]|\\.)*"|-?\d+)`

// fieldValues returns the values of the members that a pattern finds in text, or one empty value if there is none.
func fieldValues(member *regexp.Regexp, text []byte) (values []string) {
	for _, m := range member.FindAllSubmatch(text, -1) {
		value, err := jsontext.AppendUnquote(nil, m[1])
		if err != nil {
			value = m[1] // a number
		}
		values = append(values, string(value))
	}
	if values == nil {
		return []string{""}
	}
	return values
}

// before returns a rejected line of k that precedes line, or 0.
func (g *orderGaps) before(line int, k gapKey) int {
	for _, user := range []string{k.user, ""} {
		k.user = user
		if gap := (*g)[k]; gap != 0 && gap < line {
			return gap
		}
	}
	return 0
}

// withoutSuccessors returns a batch without the jobs that depend on a rejected line, and reports those.
func (f *fileSubmitter) withoutSuccessors(batch []fileJob) []fileJob {
	return slices.DeleteFunc(batch, func(j fileJob) bool {
		err := f.missingPredecessor(j)
		if err != nil {
			f.reject(j.line, err)
			f.gaps.add(j.line, j.Submission) // later stages depend on this job
		}
		return err != nil
	})
}

// missingPredecessor returns an error if a job must wait for a line that was rejected.
func (f *fileSubmitter) missingPredecessor(j fileJob) error {
	if gap := f.gaps.before(j.line, gapKey{user: j.UserID, orderKey: j.OrderKey}); gap != 0 {
		return fmt.Errorf("not submitted, because %s %d has the same order key %.64q and was rejected",
			f.file.unit, gap, j.OrderKey)
	}
	if gap := f.gaps.before(j.line, gapKey{user: j.UserID, group: j.After}); gap != 0 {
		return fmt.Errorf("not submitted, because %s %d is in the group %.64q and was rejected",
			f.file.unit, gap, j.After)
	}
	return nil
}
