package main

import (
	"cmp"
	"encoding/json/jsontext"
	"fmt"
	"regexp"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// orderGaps holds the first rejected line of each order key, which the later lines must not overtake.
type orderGaps map[userOrderKey]int

// userOrderKey is an order key of a user, or of every user if that is empty.
type userOrderKey struct{ user, key string }

func (g *orderGaps) add(line int, user, key string) {
	if key == "" {
		return
	}
	if *g == nil {
		*g = make(orderGaps)
	}
	k := userOrderKey{user, key}
	(*g)[k] = min(cmp.Or((*g)[k], line), line)
}

// orderKeyMember finds an order key in a line that may not even be JSON.
var orderKeyMember = regexp.MustCompile(`"order_key"\s*:\s*("(?:[^"\\]|\\.)*"|-?\d+)`)

// addText is add for the text of an invalid line.
func (g *orderGaps) addText(line int, text []byte, o fileOverrides) {
	if draft, err := job.Parse(o.withUser(text), job.Hints{}); err == nil {
		g.add(line, draft.UserID(), cmp.Or(draft.OrderKey(), o.orderKey))
		return
	}
	members := orderKeyMember.FindAllSubmatch(text, -1)
	for _, m := range members {
		key, err := jsontext.AppendUnquote(nil, m[1])
		if err != nil {
			key = m[1] // a number
		}
		g.add(line, "", string(key))
	}
	if members == nil {
		g.add(line, "", o.orderKey)
	}
}

// before returns the rejected line that a job would overtake, or 0.
func (g *orderGaps) before(j fileJob) int {
	for _, user := range []string{j.UserID, ""} {
		if line := (*g)[userOrderKey{user, j.OrderKey}]; line != 0 && line < j.line {
			return line
		}
	}
	return 0
}

// withoutSuccessors returns a batch without the jobs that follow a rejected line in their order, and reports those.
func (f *fileSubmitter) withoutSuccessors(batch []fileJob) []fileJob {
	return slices.DeleteFunc(batch, func(j fileJob) bool {
		gap := f.gaps.before(j)
		if gap != 0 {
			f.reject(j.line, fmt.Errorf("not submitted, because %s %d has the same order key %.64q and was rejected",
				f.file.unit, gap, j.OrderKey))
		}
		return gap != 0
	})
}
