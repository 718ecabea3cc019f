package sites

import (
	"testing"
	"time"
)

var largeServer = modelServer{product: vllm, slots: 256, cache: 400_000, speed: 1, metrics: true}

func TestModelServerWithRoomMakesNobodyWait(t *testing.T) {
	for name, groups := range map[string][]*modelGroup{
		"an eval":               {{kind: eval, clients: 500, calls: 1, prompt: 300, output: 2000}},
		"a short timeout":       {{kind: eval, clients: 150, calls: 1, prompt: 100, output: 1400, timeout: time.Minute}},
		"calls of minutes":      {{kind: eval, clients: 32, calls: 1, prompt: 300, output: 8000}},
		"a class":               {{kind: class, clients: 40, calls: 1, prompt: 400, output: 400, streams: true}},
		"twenty calls together": {{kind: eval, clients: 20, calls: 1, prompt: 100, output: 900}},
		"an embedding": {
			{kind: eval, clients: 12, calls: 1, prompt: 100, output: 1800},
			{kind: embeddings, clients: 3, calls: 1, start: time.Second, spread: 9 * time.Second, prompt: 200, output: 1},
		},
		"a seventh agent": {
			{kind: agents, clients: 6, calls: 12, pause: time.Second, prompt: 51_000, growth: 150, output: 150, streams: true},
			{kind: agents, clients: 1, calls: 1, start: 50 * time.Second, prompt: 52_000, output: 20, streams: true},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := (&workload{largeServer, groups}).compare(t, 1, modelProxy(severalURLs, 1))
			t.Log(c.details())
			for _, g := range groups {
				before, after := c.direct.tallies[g], c.contender.tallies[g]
				slower := p90(after.times) > allowed(p90(before.times)) || after.lasted.Seconds() > allowed(before.lasted.Seconds())
				if slower || after.failed > 0 {
					t.Errorf("%s is worse off", g)
				}
			}
		})
	}
}

func TestEveryRouteUsesAModelServersRoom(t *testing.T) {
	withoutMetrics := largeServer
	withoutMetrics.metrics = false
	for name, test := range map[string]struct {
		server modelServer
		with   contender
	}{
		"one URL":                  {largeServer, modelProxy(oneURL, 1)},
		"a cluster":                {largeServer, modelProxy(severalURLs, 3)},
		"streams":                  {withoutMetrics, modelProxy(severalURLs, 1)},
		"streams to one URL":       {withoutMetrics, modelProxy(oneURL, 1)},
		"the slots of a llama.cpp": {modelServer{product: llamaCpp, slots: 48, cache: 400_000, speed: 1}, modelProxy(severalURLs, 1)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := &modelGroup{kind: eval, clients: 40, calls: 1, prompt: 100, output: 600, streams: test.server == withoutMetrics}
			if c := (&workload{test.server, []*modelGroup{g}}).compare(t, 1, test.with); len(c.harms()) > 0 {
				t.Errorf("%q\n%s", c.harms(), c.details())
			}
		})
	}
}

// The second group arrives when the first responses suggest a wait beyond max_wait, but the limit has only begun to rise.
func TestRisingLimitRejectsNoCall(t *testing.T) {
	for name, route := range map[string]string{"several URLs": severalURLs, "one URL": oneURL} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := &workload{largeServer, []*modelGroup{
				{kind: eval, clients: 100, calls: 1, prompt: 30, output: 1900},
				{kind: eval, clients: 160, calls: 1, start: 25 * time.Second, prompt: 30, output: 1900},
			}}
			w.server.metrics = false
			for g, tally := range w.play(t, 1, modelProxy(route, 1)).tallies {
				if tally.failed > 0 {
					t.Errorf("%s: %s", g, tally)
				}
			}
		})
	}
}

func TestSmallModelServerIsBusyButNotFlooded(t *testing.T) {
	for _, test := range []struct {
		server    modelServer
		mostCalls int
	}{
		{modelServer{product: ollama, slots: 1}, 16},
		{modelServer{product: llamaCpp, slots: 4}, 16},
		{modelServer{product: llamaCpp, slots: 4, metrics: true}, 8},
	} {
		test.server.cache, test.server.speed = 400_000, 0.2
		t.Run(test.server.String(), func(t *testing.T) {
			t.Parallel()
			w := &workload{test.server, []*modelGroup{
				{kind: eval, clients: 64, calls: test.server.slots, prompt: 400, output: 18, variation: 0.9},
				{kind: chats, clients: 12, calls: 1, start: 20 * time.Second, spread: 48 * time.Second, prompt: 40, output: 8, streams: true},
			}}
			c := w.compare(t, 1, modelProxy(severalURLs, 1))
			t.Log(c.details())
			chatWait := p90(c.contender.tallies[w.groups[1]].times) / p90(c.direct.tallies[w.groups[1]].times)
			if harms := c.harms(); len(harms) > 0 || c.contender.peak > test.mostCalls || chatWait > 0.5 {
				t.Errorf("harms %q; a chat waits %.2f as long as directly", harms, chatWait)
			}
		})
	}
}
