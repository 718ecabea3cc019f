package tour

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"slices"
	"time"
)

// Candidate is a live region other than the node's own.
type Candidate struct {
	Name    string
	Latency time.Duration
}

// Order returns the regions in the order in which a request with the given idempotency key tries them when requests
// with one key must meet.
//
// The first is the region with the highest sha256(region ":" key). It does not depend on the origin, so requests that carry
// one key and start in different regions meet there. The others follow nearest first.
func Order(key string, live []Candidate) []string {
	if len(live) == 0 {
		return nil
	}
	first := slices.MaxFunc(live, func(a, b Candidate) int { return bytes.Compare(score(a.Name, key), score(b.Name, key)) })
	others := slices.DeleteFunc(Nearest(live), func(name string) bool { return name == first.Name })
	return append([]string{first.Name}, others...)
}

// Nearest returns the regions, nearest first.
func Nearest(live []Candidate) []string {
	sorted := slices.SortedFunc(slices.Values(live), func(a, b Candidate) int {
		return cmp.Or(cmp.Compare(a.Latency, b.Latency), cmp.Compare(a.Name, b.Name))
	})
	names := make([]string, len(sorted))
	for i, c := range sorted {
		names[i] = c.Name
	}
	return names
}

func score(region, key string) []byte {
	sum := sha256.Sum256([]byte(region + ":" + key))
	return sum[:]
}
