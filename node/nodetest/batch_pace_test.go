package nodetest_test

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/batchwire"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// playBatchRoute runs a scene with the route "api" from a YAML file, so that it has the defaults of routes. keys are further keys.
func playBatchRoute(t *testing.T, keys string, scene func(t *testing.T, s *stage)) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "routes.yaml")
	if err := os.WriteFile(path, []byte(`routes: {api: {url: "http://target.test", batches: local`+keys+`}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	file, _, err := node.FromEnv([]string{"CONFIG_PATH=" + path}, "test")
	if err != nil {
		t.Fatal(err)
	}
	play(t, scene, func(c *node.Config) { c.Targets, c.Routes = file.Targets, file.Routes })
}

// smallServer makes the target run four requests at a time on one core, and queue the others. Alone, a line takes 0.7 s and a chat 0.2 s.
func (s *stage) smallServer() {
	slots, core := make(chan struct{}, 4), make(chan struct{}, 1)
	s.target.Answer(func(q nodetest.Request) nodetest.Reply {
		steps := 7
		if bytes.Contains(q.Body, []byte("chat")) {
			steps = 2
		}
		slots <- struct{}{}
		for range steps {
			core <- struct{}{}
			time.Sleep(100 * time.Millisecond)
			<-core
		}
		<-slots
		return echoAfter(0)(q)
	})
}

// medianChat runs a batch on a small server, and returns the median duration of the chats beside it.
func medianChat(t *testing.T, keys string) (median time.Duration) {
	t.Helper()
	const lines = 40
	playBatchRoute(t, keys, func(t *testing.T, s *stage) {
		s.smallServer()
		c := s.keyHolder()
		id := c.start(lines)
		var took []time.Duration
		for b := c.batch(id); !b.Ended(); b = c.batch(id) {
			time.Sleep(2*time.Second + time.Duration(len(took))*130*time.Millisecond)
			took = append(took, c.do("POST /chat/completions", `{"model": "m", "say": "chat"}`).want(t, 200, "echo").took)
		}
		c.wantEchoes(id, lines)
		slices.Sort(took)
		median = took[len(took)/2]
	})
	return median
}

func TestBatchLeavesRoomForChatsAtASmallServer(t *testing.T) {
	single := medianChat(t, ", max_concurrent: 1")
	for _, keys := range []string{"", ", max_concurrent: auto"} {
		if got := medianChat(t, keys); got > 2*single {
			t.Errorf("with %q a chat takes %v, and %v behind a single call", keys, got, single)
		}
	}
}

// withOpenAIsQuota responds after a wait, and reports a bucket of 15,000 requests a minute.
func withOpenAIsQuota(wait time.Duration) func(nodetest.Request) nodetest.Reply {
	return func(q nodetest.Request) nodetest.Reply {
		return echoAfter(wait)(q).With("X-Ratelimit-Limit-Requests", "15000").With("X-Ratelimit-Remaining-Requests", "14999").
			With("X-Ratelimit-Reset-Requests", "4ms")
	}
}

func TestBatchUsesALargeServer(t *testing.T) {
	const lines, latency = 150, 20 * time.Second
	for name, tt := range map[string]struct {
		keys   string
		answer func(nodetest.Request) nodetest.Reply
		rounds time.Duration
	}{
		"that reports a quota":    {"", withOpenAIsQuota(latency), 2},
		"with a configured limit": {", max_concurrent: 200", echoAfter(latency), 2},
		"that says nothing":       {"", echoAfter(latency), 7},
	} {
		playBatchRoute(t, tt.keys, func(t *testing.T, s *stage) {
			s.target.Answer(tt.answer)
			c := s.keyHolder()
			id := c.start(lines)
			time.Sleep(tt.rounds*latency + 2*time.Second)
			if b := c.batch(id); b.RequestCounts.Completed != lines {
				t.Errorf("at a server %s, %d response times complete %+v", name, tt.rounds, b.RequestCounts)
			}
		})
	}
}

func TestBatchesShareTheSlotsOfASmallServer(t *testing.T) {
	playBatchRoute(t, "", func(t *testing.T, s *stage) {
		s.smallServer()
		first, second := s.keyHolder(), s.batchCaller("/via/api/v1", "Authorization", "Bearer another")
		firstID, secondID := first.start(30), second.start(30)
		time.Sleep(21 * time.Second)
		for _, b := range []batchwire.Batch{first.batch(firstID), second.batch(secondID)} {
			if b.RequestCounts.Completed < 12 || b.Aquifer.Limit != "max_concurrent" {
				t.Errorf("after the time for 30 lines, a batch has %+v and %+v", b.RequestCounts, b.Aquifer)
			}
		}
		first.wantEchoes(firstID, 30)
		second.wantEchoes(secondID, 30)
		if most := s.target.MostOpen(); most > 4 {
			t.Errorf("the server has had %d requests at once", most)
		}
	})
}

func TestBatchReturnsToTheReportedRateAfterACrash(t *testing.T) {
	const lines = 400
	playBatchRoute(t, "", func(t *testing.T, s *stage) {
		s.target.Answer(withOpenAIsQuota(200 * time.Millisecond))
		c := s.keyHolder()
		id := c.start(lines)
		time.Sleep(500 * time.Millisecond)
		s.node.Kill(nodetest.ProcessDeath)
		s.node.Start()
		before := len(s.target.Requests())
		time.Sleep(1200 * time.Millisecond)
		if got := len(s.target.Requests()) - before; got < 250 {
			t.Errorf("the second after the first response has %d requests, and the quota allows 250", got)
		}
		c.wantEchoes(id, lines)
	})
}
