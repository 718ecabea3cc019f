package batches

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestLineSetActsLikeAListAndSurvivesEncoding(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var p progress
		var want []int
		for _, n := range rapid.SliceOf(rapid.IntRange(-4, 30)).Draw(t, "steps") {
			if n < 0 {
				p.Open.extend(p.Next, p.Next-n)
				want, p.Next = appendRange(want, p.Next, p.Next-n), p.Next-n
			} else {
				p.Open.remove(n)
				want = slices.DeleteFunc(want, func(open int) bool { return open == n })
			}
			var saved progress
			if err := decode(encode(&p), &saved); err != nil {
				t.Fatal(err)
			}
			if got := saved.Open.numbers(); !slices.Equal(got, want) || p.Open.size() != len(want) || p.Open.has(n) {
				t.Fatalf("after step %d the set is %v, want %v", n, p.Open, want)
			}
		}
	})
}
