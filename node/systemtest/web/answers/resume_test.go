package answers_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestAnswerResumesAtAnyOffset(t *testing.T) {
	atOneNode(t, func(s *site, n *nodetest.Node) {
		for _, method := range []string{"POST", "GET"} {
			for _, form := range []string{"a=%20+b;c", "gzip", "type=text/plain"} {
				p := s.newPage(method, "events=90&size=2000&"+form).send(n).read(5).away(3 * time.Second)
				p.resume(n, 200).expectHeader("Set-Cookie", "").read(70_000).away(2 * time.Minute)
				p.resume(n, 200).expectWhole(events(90, 2000)).resume(n, 200).expectWhole(p.text).cancel(n, 204)
			}
		}
		if r := s.expectBackend(6, 0)[0]; r.RequestURI != "/api/v1/chat?events=90&size=2000&a=%20+b;c" || r.Header[answers.IDHeader] != nil {
			s.t.Errorf("the backend got %s with %v", r.RequestURI, r.Header)
		}
		s.expectCounts(n, 6, 0)
		s.expectNothingKept(n)
	})
}

func TestCutBeforeTheHeadersLosesNoneOfThem(t *testing.T) {
	atOneNode(t, func(s *site, n *nodetest.Node) {
		for _, body := range []string{"small", strings.Repeat("an upload", 120_000)} {
			p := s.newPage("POST", "think=10&status=201&events=2&gzip")
			p.body = body
			p.start(n).away(time.Second).resume(n, 202).expectHeader(answers.NodeHeader, "").away(20*time.Second).resume(n, 200)
			p.expectHeader("Set-Cookie", "login=rotated; Path=/api/v1").expectWhole(events(2, 0))
			p.expectHeader("X-Aqueduct-Stream-Original", "cache-control=no-cache&content-encoding=gzip&content-length=&status=201&x-accel-buffering=")
		}
		s.expectBackend(2, 0)
	})
}

func TestOnlyStreamsAndSlowResponsesAreKept(t *testing.T) {
	atOneNode(t, func(s *site, n *nodetest.Node) {
		s.newPage("POST", "think=1").send(n).expectHeader(answers.NodeHeader, "").resume(n, 404)
		s.newPage("POST", "think=3&status=303").send(n).resume(n, 404)
		s.expectNothingKept(n)
		s.newPage("POST", "think=3&status=204").send(n).resume(n, 200)
		s.newPage("POST", "think=2&status=303").start(n).away(5*time.Second).resume(n, 200)
		s.newPage("POST", "think=2&status=307").start(n).away(5*time.Second).resume(n, 409)
		time.Sleep(5 * time.Minute)
		s.expectNothingKept(n)
	})
}

func TestRedirectWithinTheSiteKeepsTheID(t *testing.T) {
	atOneNode(t, func(s *site, n *nodetest.Node) {
		for query, marked := range map[string]bool{
			"status=307&to=/b": true, "status=308&to=http://a.test:3000/b": true,
			"status=303&to=/b": false, "status=307&to=http://other.test/b": false, "status=307&to=/b?sig": false,
		} {
			p := s.newPage("POST", query).send(n)
			if got := p.resp.Header.Get("Location"); strings.HasSuffix(got, "&aqueduct_stream="+p.id) != marked {
				s.t.Errorf("%s leads to %s", query, got)
			}
		}
	})
}

func TestBrokenAnswerNeverPassesForWhole(t *testing.T) {
	atOneNode(t, func(s *site, n *nodetest.Node) {
		p := s.newPage("POST", "events=3&crash").send(n).read(1).away(time.Minute).resume(n, 200)
		rest, err := io.ReadAll(p.resp.Body)
		if p.text += string(rest); err == nil || p.text != events(3, 0) {
			s.t.Errorf("read %q and %v", p.text, err)
		}
		p.resume(n, 410)
	})
}

func TestCancellationStopsTheBackendAndAHangUpDoesAfterFiveMinutes(t *testing.T) {
	atOneNode(t, func(s *site, n *nodetest.Node) {
		s.newPage("POST", "events=999").send(n).away(0).cancel(n, 204).resume(n, 410)
		s.newPage("GET", "events=999").send(n).cancel(n, 204)
		s.newPage("POST", "think=20").start(n).cancel(n, 204)
		s.expectBackend(3, 0)
		p := s.newPage("POST", "events=999").send(n).away(299 * time.Second)
		s.expectBackend(4, 1)
		p.away(time.Second).resume(n, 410).expectBackend(4, 0)
		s.expectCounts(n, 0, 1)
		s.expectNothingKept(n)
	})
}

func TestSilentConnectionNeitherBlocksNorHoldsAResumedAnswer(t *testing.T) {
	atOneNode(t, func(s *site, n *nodetest.Node) {
		p := s.newPage("GET", "events=999&size=10000").send(n).read(1)
		s.Net.Cut(s.Net.Machine(p.machine), n.Machine)
		time.Sleep(time.Minute)
		p.machine = "cellular.test"
		p.resume(n, 200).read(700_000).away(301*time.Second).expectBackend(1, 0)
		s.expectNothingKept(n)
	})
}

func oneSlot(c *node.Config) { c.Targets.Default.MaxConcurrent = 1 }

func TestVanishedClientsKeepNoOtherVisitorWaiting(t *testing.T) {
	atOneNode(t, func(s *site, n *nodetest.Node) {
		s.newPage("GET", "events=200").send(n).away(0)
		running := s.newPage("POST", "events=200").send(n)
		s.newPage("POST", "events=1").start(n).away(time.Second).resume(n, http.StatusNotFound)
		running.away(0)
		other, start := s.newPage("POST", "events=1"), time.Now()
		other.machine, other.cookie = "laptop.test", "login=bob"
		if other.send(n); time.Since(start) > 30*time.Second {
			s.t.Errorf("another visitor waited %v", time.Since(start))
		}
		running.away(4*time.Minute).resume(n, 200).expectWhole(events(200, 0)).expectBackend(3, 0)
	}, oneSlot)
}

func TestResumedAnswerCountsAgainstTheLimitAgain(t *testing.T) {
	for query, status := range map[string]int{"events=20": 200, "think=20": 202} {
		atOneNode(t, func(s *site, n *nodetest.Node) {
			s.newPage("POST", query).start(n).away(50*time.Millisecond).resume(n, status)
			other := s.newPage("POST", "events=1")
			other.machine, other.cookie = "laptop.test", "login=bob"
			other.start(n)
			time.Sleep(15 * time.Second)
			s.expectBackend(1, 1)
		}, oneSlot)
	}
}

func TestVanishedClientHardlyDelaysALoneNodesStop(t *testing.T) {
	atOneNode(t, func(s *site, n *nodetest.Node) {
		s.newPage("POST", "events=999").send(n).away(time.Second)
		s.newPage("POST", "events=2").send(n).away(0)
		if took := n.Stop(); took > 7*time.Second {
			s.t.Errorf("the shutdown took %v", took)
		}
	})
}

func TestAnswerIsDeletedWithItsRecord(t *testing.T) {
	atOneNode(t, func(s *site, n *nodetest.Node) {
		p := s.newPage("POST", "events=2").send(n).read(5).away(10 * time.Second)
		for _, err := range n.Client().DeleteMatching(s.t.Context(), client.Query{All: true}) {
			if err != nil {
				s.t.Fatal(err)
			}
		}
		p.resume(n, 410)
	})
}
