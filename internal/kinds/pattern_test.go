package kinds

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestPatternHasTheWordsThatSetAKindApart(t *testing.T) {
	for slow, want := range map[string]string{
		"/N/N/blame/N/N/N/N":        "GET /*/*/blame/*/*/**",
		"/N.pdf":                    "GET /*.pdf",
		"/N?title=N&action=history": "GET /*?action=history",
	} {
		fast := strings.NewReplacer("blame", "N", "pdf", "css", "history", "view").Replace(slow)
		var table Table
		var u URL
		var target string
		for n := range 100 {
			template, took := fast, 10*time.Millisecond
			if n%10 == 9 {
				template, took = slow, time.Second
			}
			target = strings.ReplaceAll(template, "N", fmt.Sprint("name", n))
			u = Parse("GET", target, 0)
			table.Learn(&u, Measurement{Took: took})
		}
		if got := table.Of(&u).Pattern("GET", target, func(string) bool { return true }); got != want {
			t.Errorf("%s: got %s, want %s", slow, got, want)
		}
		if got := table.Of(&u).Pattern("GET", target, func(string) bool { return false }); strings.Trim(got, "GET /*?") != "" {
			t.Errorf("%s: got %s, although no word may be shown", slow, got)
		}
	}
}
