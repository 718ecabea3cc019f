package web_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func batchList(origin string) string {
	return `{"data":[{"results_url":null},{"results_url":"` + origin + `/messages/batches/b1/results"}]}`
}

// checkBodyLinks checks whole and trickling responses in several codings, and that a broken one does not look whole.
func checkBodyLinks(t *testing.T, s *fixture.Stage) {
	t.Helper()
	list := batchList("https://api.anthropic.test/v1")
	plain := nodetest.Status(200).With("Content-Type", "application/json").Body(list)
	gzipped := plain.With("Content-Encoding", "gzip").Body(fixture.Compressed(list, fixture.GzipWriter))
	brotli := plain.With("Content-Encoding", "br").Body(fixture.Compressed(list, fixture.BrotliWriter))
	get := func() *fixture.ViaCall {
		return s.StartViaRequest(http.MethodGet, "/via/api/messages/batches", "", "Accept-Encoding", "gzip, br").Wait()
	}
	for i, reply := range []nodetest.Reply{plain, gzipped, brotli, plain.Trickle(time.Millisecond), gzipped.Trickle(time.Millisecond)} {
		s.Target.Reply(reply)
		if c := get(); c.Err != nil || c.Body != batchList(s.Node.URL()+"/via/api") || c.Header.Get("Content-Encoding") != "" {
			t.Errorf("response %d is %q with %v, error %v", i, c.Body, c.Header, c.Err)
		}
	}
	s.Target.Reply(gzipped.Body(fixture.Compressed(list, fixture.GzipWriter)[:40]))
	if c := get(); c.Err == nil {
		t.Errorf("a broken body arrived as %d %q", c.Status, c.Body)
	}
}

func TestViaRewritesLinksInBodies(t *testing.T) {
	t.Run("url", func(t *testing.T) { fixture.Play(t, checkBodyLinks, fixture.Route(0)) })
	t.Run("pool", func(t *testing.T) {
		fixture.Play(t, checkBodyLinks, fixture.RouteWith(node.Backend{URL: "http://target.test/v1"}))
	})
	t.Run("cluster", func(t *testing.T) {
		fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
			r.EnterBesideOwner()
			checkBodyLinks(t, r.Stage)
		}, fixture.Route(0))
	})
}
