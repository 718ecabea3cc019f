package sites

import (
	"fmt"
	"strings"
	"time"
)

// The kinds of a modelGroup.
const (
	eval       = "eval"       // one user's calls
	class      = "class"      // many users who start together
	agents     = "agents"     // conversations with long prompts
	chats      = "chats"      // a new user's stream now and then
	embeddings = "embeddings" // one user's short call now and then
)

// modelGroup is a number of clients that each make their calls one after the other.
type modelGroup struct {
	kind           string
	clients, calls int
	start, spread  time.Duration // the clients start at even intervals within spread
	pause          time.Duration // the mean time between a client's calls
	timeout        time.Duration // 0 means that of OpenAI's SDK
	streams        bool

	prompt, growth, output int     // tokens; an agent's prompt grows in each call
	variation              float64 // the sigma of the output's log-normal distribution
}

func (g *modelGroup) String() string {
	return fmt.Sprintf("%s %dx%d of %d+%d tokens, streams %t", g.kind, g.clients, g.calls, g.prompt, g.output, g.streams)
}

func (g *modelGroup) isLight() bool { return g.kind == chats || g.kind == embeddings }

// workload is a model server with its clients. The node starts with it, and so has learned nothing.
type workload struct {
	server modelServer
	groups []*modelGroup
}

func (w *workload) String() string {
	parts := []string{w.server.String()}
	for _, g := range w.groups {
		parts = append(parts, g.String())
	}
	return strings.Join(parts, "; ")
}

// generateWorkload draws a server, one heavy group that fits its slots half of the time, and up to two light groups.
func generateWorkload(seed uint64) *workload {
	r := newRandom(seed, siteStream)
	w := &workload{server: drawModelServer(r)}
	demand := r.logUniform(1, 8)
	if r.chance(0.5) {
		demand = 0.3 + 0.7*r.Float64()
	}
	heavy := drawHeavyGroup(r, w.server, min(max(int(demand*float64(w.server.slots)), 1), 500))
	w.groups = append(w.groups, heavy)
	// The light groups last about as long as the heavy one, at 50 tokens a second for each slot.
	rounds := float64(heavy.calls) * max(float64(heavy.clients)/float64(w.server.slots), 1)
	lasts := seconds(max(rounds*float64(heavy.output)/50/w.server.speed, 20))
	if r.chance(0.6) {
		w.groups = append(w.groups, &modelGroup{kind: chats, clients: 12, calls: 1, spread: lasts, streams: true, prompt: 60, output: 40})
	}
	if r.chance(0.3) {
		w.groups = append(w.groups, &modelGroup{kind: embeddings, clients: 12, calls: 1, spread: lasts, prompt: 200, output: 1})
	}
	return w
}

// drawModelServer draws a product with the settings that are usual for it. A gateway may hide vLLM's metrics, and llama.cpp's need a flag.
func drawModelServer(r random) modelServer {
	s := modelServer{product: oneOf(r, vllm, vllm, vllm, llamaCpp, ollama), cache: 400_000, speed: r.logUniform(0.2, 1)}
	switch s.product {
	case vllm:
		s.slots, s.metrics, s.speed = oneOf(r, 8, 16, 32, 64, 128, 256, 256), r.chance(0.75), r.logUniform(0.5, 2)
	case llamaCpp:
		s.slots, s.metrics = oneOf(r, 1, 2, 4, 4, 8, 16), r.chance(0.5)
	case ollama:
		s.slots = oneOf(r, 1, 1, 2, 4)
	}
	return s
}

func drawHeavyGroup(r random, s modelServer, clients int) *modelGroup {
	g := &modelGroup{
		kind: oneOf(r, eval, eval, class, agents), clients: clients, start: time.Second, streams: r.chance(0.5),
		prompt: int(r.logUniform(30, 1500)), output: int(r.logUniform(20, 2000) * min(s.speed, 1)), variation: oneOf(r, 0, 0.3, 0.9),
	}
	switch g.kind {
	case eval:
		g.calls = min(oneOf(r, 1, 1, 4, 12), max(800/clients, 1))
	case class:
		g.calls, g.spread, g.pause, g.streams = r.count(1, 3), seconds(r.logUniform(0.1, 5)), 10*time.Second, r.chance(0.8)
	case agents:
		g.clients, g.calls, g.spread, g.pause = min(clients, 24), r.count(4, 10), seconds(r.logUniform(0.1, 20)), seconds(r.logUniform(0.5, 8))
		g.prompt, g.growth, g.output = int(r.logUniform(3000, 40_000)*min(s.speed, 1)), int(r.logUniform(100, 2000)), min(g.output, 400)
	}
	return g
}
