package streams_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func site(c *node.Config) {
	fixture.OwnPort(node.Route{URLs: "http://gpu.test", MaxConcurrent: 4})(c)
	c.Targets.Default.Timeout = 2 * time.Second // limits each silence
}

func (s *scene) chat(method, path, tokens string, headers ...string) *fixture.ViaCall {
	return s.CallPort(method, path, append(headers, "Tokens", tokens)...)
}

func TestSiteAnswersAreCarriedOnceTheirPathHasStreamed(t *testing.T) {
	play(t, "static", func(t *testing.T, s *scene) {
		if by := carrierOf(s.chat(http.MethodPost, "/api/chat/17", "100")); by != "" {
			t.Errorf("%s has carried the first request to a path", by)
		}
		calls := []*fixture.ViaCall{
			s.chat(http.MethodPost, "/api/chat/18", "100"),
			s.chat(http.MethodGet, "/events", "100", "Accept", "text/event-stream"),
		}
		silent := s.chat(http.MethodPost, "/api/chat/19", "100", "End", "hang")
		time.Sleep(5 * time.Second)
		s.owner.Kill(nodetest.ProcessDeath)
		wantWhole(t, 100, calls...)
		if silent.Wait(); silent.Err == nil || strings.Count(silent.Body, `"content"`) != 100 || silent.Took.Round(time.Second) != 12*time.Second {
			t.Errorf("a stream that hangs has ended after %v with %v", silent.Took, silent.Err)
		}
	}, site)
}

func TestHangUpReachesTheBackendOfACarriedSiteAnswer(t *testing.T) {
	for _, method := range []string{http.MethodGet, http.MethodPost} {
		for _, prefill := range []string{"0", "1"} {
			play(t, "static", func(t *testing.T, s *scene) {
				c := s.chat(method, "/chat", "100", "Accept", "text/event-stream", "Prefill", prefill)
				time.Sleep(5 * gap)
				c.HangUp()
				time.Sleep(3 * gap)
				if open, _, r := s.model.state(); open != 0 || r.from != s.Node.Machine.Addr().String() {
					t.Errorf("%s with a prefill of %s s: %d requests are open, and the last came from %s", method, prefill, open, r.from)
				}
			}, site)
		}
	}
}

func TestCarriedSiteAnswerKeepsItsHintsAndItsSpelling(t *testing.T) {
	play(t, "static", func(t *testing.T, s *scene) {
		s.model.setIntercept(func(w http.ResponseWriter, _ *http.Request) bool {
			w.Header().Set("Link", "</chat.css>; rel=preload")
			w.WriteHeader(http.StatusEarlyHints)
			w.Header()["x-WeIrd"] = []string{"1"}
			return false
		})
		var c *fixture.ViaCall
		got := s.bytesOf(s.Net.Machine("caller.test"), func() {
			c = s.chat(http.MethodPost, "/chat", "20", "Accept", "text/event-stream", "Sec-Fetch-Mode", "navigate").Wait()
		})
		if carrierOf(c) == "" || !strings.Contains(got, "103 Early Hints") || !strings.Contains(got, "x-WeIrd") {
			t.Errorf("the client has got %.900s", got)
		}
	}, site)
}
