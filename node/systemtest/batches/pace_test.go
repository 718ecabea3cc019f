package batches_test

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// playBatchRoute runs a scene with the route "api" from a YAML file, so that it has the defaults of routes. keys are further keys.
func playBatchRoute(t *testing.T, keys string, scene func(t *testing.T, s *fixture.Stage)) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "routes.yaml")
	if err := os.WriteFile(path, []byte(`routes: {api: {url: "http://target.test", batches: local`+keys+`}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	file, _, err := node.FromEnv([]string{"CONFIG_PATH=" + path}, "test")
	if err != nil {
		t.Fatal(err)
	}
	fixture.Play(t, scene, func(c *node.Config) { c.Targets, c.Routes = file.Targets, file.Routes })
}

// smallServer makes the target run four requests at a time on one core, and queue the others. Alone, a line takes 0.7 s and a chat 0.2 s.
func smallServer(s *fixture.Stage) {
	slots, core := make(chan struct{}, 4), make(chan struct{}, 1)
	s.Target.Answer(func(q nodetest.Request) nodetest.Reply {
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
		return fixture.EchoAfter(0)(q)
	})
}

// medianChat runs a batch on a small server, and returns the median duration of the chats beside it.
func medianChat(t *testing.T, keys string) (median time.Duration) {
	t.Helper()
	const lines = 40
	playBatchRoute(t, keys, func(t *testing.T, s *fixture.Stage) {
		smallServer(s)
		c := s.KeyHolder()
		id := c.Start(lines)
		var took []time.Duration
		for b := c.Batch(id); !b.Ended(); b = c.Batch(id) {
			time.Sleep(2*time.Second + time.Duration(len(took))*130*time.Millisecond)
			took = append(took, c.Do("POST /chat/completions", `{"model": "m", "say": "chat"}`).Want(t, 200, "echo").Took)
		}
		c.WantEchoes(id, lines)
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
		return fixture.EchoAfter(wait)(q).With("X-Ratelimit-Limit-Requests", "15000").With("X-Ratelimit-Remaining-Requests", "14999").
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
		"with a configured limit": {", max_concurrent: 200", fixture.EchoAfter(latency), 2},
		"that says nothing":       {"", fixture.EchoAfter(latency), 7},
	} {
		playBatchRoute(t, tt.keys, func(t *testing.T, s *fixture.Stage) {
			s.Target.Answer(tt.answer)
			c := s.KeyHolder()
			id := c.Start(lines)
			time.Sleep(tt.rounds*latency + 2*time.Second)
			if b := c.Batch(id); b.RequestCounts.Completed != lines {
				t.Errorf("at a server %s, %d response times complete %+v", name, tt.rounds, b.RequestCounts)
			}
		})
	}
}

func TestBatchesShareTheSlotsOfASmallServer(t *testing.T) {
	playBatchRoute(t, "", func(t *testing.T, s *fixture.Stage) {
		smallServer(s)
		first, second := s.KeyHolder(), s.BatchCaller("/via/api/v1", "Authorization", "Bearer another")
		firstID, secondID := first.Start(30), second.Start(30)
		time.Sleep(21 * time.Second)
		for _, b := range []batchwire.Batch{first.Batch(firstID), second.Batch(secondID)} {
			if b.RequestCounts.Completed < 12 || b.Aquifer.Limit != "max_concurrent" {
				t.Errorf("after the time for 30 lines, a batch has %+v and %+v", b.RequestCounts, b.Aquifer)
			}
		}
		first.WantEchoes(firstID, 30)
		second.WantEchoes(secondID, 30)
		if most := s.Target.MostOpen(); most > 4 {
			t.Errorf("the server has had %d requests at once", most)
		}
	})
}

func TestBatchReturnsToTheReportedRateAfterACrash(t *testing.T) {
	const lines = 400
	playBatchRoute(t, "", func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(withOpenAIsQuota(200 * time.Millisecond))
		c := s.KeyHolder()
		id := c.Start(lines)
		time.Sleep(500 * time.Millisecond)
		s.Node.Kill(nodetest.ProcessDeath)
		s.Node.Start()
		before := len(s.Target.Requests())
		time.Sleep(1200 * time.Millisecond)
		if got := len(s.Target.Requests()) - before; got < 250 {
			t.Errorf("the second after the first response has %d requests, and the quota allows 250", got)
		}
		c.WantEchoes(id, lines)
	})
}
