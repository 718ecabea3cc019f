package results_test

import (
	"strconv"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/results"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// BenchmarkClaim measures what a claim adds to accepting a job, with a local Valkey and many concurrent clients.
func BenchmarkClaim(b *testing.B) {
	s := valkeytest.Start(b)
	r, err := results.New(config(s.URL(), "a"))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(r.Close)
	n := node{tag: job.TagOf("a")}
	id := n.job("u", "k").ID
	b.ReportAllocs()
	b.SetParallelism(32)
	b.RunParallel(func(pb *testing.PB) {
		for i := 0; pb.Next(); i++ {
			if _, err := r.Claim(b.Context(), job.Key{UserID: "u", Name: strconv.Itoa(i)}, id, 0); err != nil {
				b.Fatal(err)
			}
		}
	})
}
