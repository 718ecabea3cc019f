package answers_test

import (
	"crypto/rand"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func (s *site) ordinaryPage(query string) *page {
	p := s.newPage("POST", query)
	p.ordinary = true
	return p
}

// enterCache does what the script does when its page enters the back/forward cache.
func (p *page) enterCache(n *nodetest.Node) *page {
	p.t.Helper()
	next := rand.Text()
	target := answers.PortPrefix + p.id + "/cancel?delay=30&next=" + answers.Hash(next) + "&node=" + p.node
	resp, err := p.do(p.t.Context(), n, http.MethodPost, target, http.Header{answers.SecretHeader: {p.secret}})
	if err != nil || resp.StatusCode != http.StatusNoContent {
		p.t.Fatalf("the delayed cancellation got %v and %v", resp, err)
	}
	resp.Body.Close()
	p.secret = next
	return p
}

func TestOrdinaryPOSTStaysAtItsMemberAndResumesAtAny(t *testing.T) {
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	fixture.RunCluster(t, "static", 3, func(t *testing.T, c *fixture.Cluster) {
		s := newSite(t, c.Fleet)
		for _, c.Node = range c.Nodes {
			c.LoadYAML(path, `routes: {chat: {url: "http://backend.test", listen: ":3000", replay: true}}`)
		}
		for _, c.Node = range c.Nodes {
			c.CallPort("GET", "/").Want(t, 200, "")
		}
		time.Sleep(5 * time.Second)
		for i, entry := range c.Nodes {
			other := c.Nodes[(i+1)%3]
			p := s.ordinaryPage("think=2&events=2").start(entry).away(0).resume(other, 202)
			pendingAt := p.resp.Header.Get(answers.PendingHeader)
			if entry.Gauge("aquifer_answers_kept") != 1 {
				t.Errorf("%s has passed the request on", entry.Name)
			}
			p.away(2*time.Second).resume(other, 200).expectHeader(answers.NodeHeader, pendingAt).expectWhole(events(2, 0)).cancel(other, 204)
			r := s.expectBackend(i+1, 0)[i]
			if r.RequestURI != "/api/v1/chat?think=2&events=2" || r.Header[answers.OrdinaryHeader] != nil {
				t.Errorf("the backend got %s with %v", r.RequestURI, r.Header)
			}
		}
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestRedirectedPOSTStaysOrdinary(t *testing.T) {
	atOneNode(t, func(s *site, n *nodetest.Node) {
		p := s.ordinaryPage("status=307&to=/b").send(n)
		p.expectHeader("Location", "/b?status=307&to=/b&aqueduct_stream="+p.id+"&")
	})
}

func TestCodingThatBrowsersIgnoreIsResumedWithItsHeader(t *testing.T) {
	inCluster(t, func(s *site, _, entry, other *nodetest.Node) {
		for _, coding := range []string{"none", "identity", "UTF-8"} {
			p := s.newPage("POST", "events=4&coding="+coding).send(entry).read(3).away(time.Second)
			p.resume(other, 200).expectHeader("Content-Encoding", coding).expectWhole(events(4, 0))
		}
	})
}

func TestCachedPageHasThirtySecondsToReturn(t *testing.T) {
	inCluster(t, func(s *site, _, entry, other *nodetest.Node) {
		p := s.newPage("POST", "events=90").send(entry).read(1).enterCache(other).away(29 * time.Second)
		p.resume(entry, 200).expectWhole(events(90, 0))

		p = s.newPage("POST", "events=90").send(entry).read(1).enterCache(other).away(29 * time.Second)
		s.expectBackend(3, 1)
		p.away(time.Second).resume(entry, 410).expectBackend(3, 0)

		p = s.newPage("POST", "events=20").send(entry).read(1).enterCache(other).away(time.Minute)
		p.resume(entry, 200).expectWhole(events(20, 0)) // it had ended in time

		p = s.newPage("POST", "think=40&events=1").start(entry).enterCache(other)
		time.Sleep(45 * time.Second)
		p.resume(entry, 200).expectWhole(events(1, 0)) // a browser would repeat a request that is cut before its headers
	})
}

func TestDelayedCancellationIsChecked(t *testing.T) {
	atOneNode(t, func(s *site, n *nodetest.Node) {
		p := s.newPage("POST", "events=9").send(n)
		for _, query := range []string{"delay=30", "delay=soon&next=" + p.id, "delay=301&next=" + p.id} {
			resp, err := p.do(s.t.Context(), n, "POST", answers.PortPrefix+p.id+"/cancel?"+query, http.Header{answers.SecretHeader: {p.secret}})
			if err != nil || resp.StatusCode != http.StatusBadRequest {
				s.t.Errorf("%s: got %v and %v, want 400", query, resp, err)
			}
		}
		p.expectWhole(events(9, 0))
	})
}

func TestFrontDoorMayKeepTheSitesFolder(t *testing.T) {
	atOneNode(t, func(s *site, n *nodetest.Node) {
		p := s.newPage("POST", "events=99").send(n)
		script, err := p.do(s.t.Context(), n, "GET", "/app/.aquifer/replay.js", http.Header{})
		if err != nil || !strings.HasPrefix(script.Header.Get("Content-Type"), "text/javascript") {
			s.t.Fatalf("got %v and %v, want the script", script, err)
		}
		script.Body.Close()
		if _, err := p.do(s.t.Context(), n, "POST", "/app"+answers.PortPrefix+p.id+"/cancel", http.Header{answers.SecretHeader: {p.secret}}); err != nil {
			s.t.Fatal(err)
		}
		s.expectBackend(1, 0)
	})
}

func TestRequestThatWouldEndWithItsConnectionSaysSo(t *testing.T) {
	atOneNode(t, func(s *site, n *nodetest.Node) {
		running := s.ordinaryPage("think=9").start(n).resume(n, 202).expectHeader(answers.WaitingHeader, "")
		s.ordinaryPage("think=9").start(n).resume(n, 202).expectHeader(answers.WaitingHeader, "true").cancel(n, 204)
		running.cancel(n, 204)
		time.Sleep(time.Minute)

		p := s.ordinaryPage("think=9")
		body, uploader := io.Pipe()
		defer uploader.Close()
		r, _ := http.NewRequestWithContext(s.t.Context(), "POST", "http://a.test:3000/api/upload?think=9&aqueduct_stream="+p.id+"&", body)
		r.ContentLength = 8 << 20
		go s.Transport(p.machine).RoundTrip(r)
		uploader.Write(make([]byte, 4<<20))
		time.Sleep(time.Second)
		p.resume(n, 202).expectHeader(answers.WaitingHeader, "true")
		uploader.Write(make([]byte, 4<<20))
		time.Sleep(time.Second)
		p.resume(n, 202).expectHeader(answers.WaitingHeader, "").cancel(n, 204)
	}, func(c *node.Config) { c.Targets.Default.MaxConcurrent = 1 })
}
