// Package stall decides when an inference server has stopped, so that the calls that wait for their first token can move.
//
// It measures silence: the time in which a server produces nothing for any call. A call that waits behind others therefore never
// looks stalled, however long it waits. The silence that a prompt may cause is learned for each model, from the slowest prompt so far.
//
// A server also says nothing while it generates a response that is not streamed or a tool call that it buffers, or while it loads a
// model. Such a call moves only if the server does not respond to any request, like a stopped process.
//
// A call moves once, after at least 10 s of silence. That applies to vLLM, SGLang, Dynamo, llama.cpp and Ollama. A call
// that stalls at a paid provider does not move, because the provider would charge for both.
//
// The package has no clock, lock or goroutine. Only Server.Output may be called concurrently with the rest.
package stall

import (
	"slices"
	"sync/atomic"
	"time"
)

const (
	// minSilence is the least silence that counts as a stall.
	minSilence = 10 * time.Second
	// minUnstreamed replaces it for a stream behind a call that is not streamed.
	minUnstreamed = 2 * time.Minute
	// margin is how many times slower than the slowest so far a call may be.
	margin = 4
	// overheadTokens stands for the work that any prompt takes.
	overheadTokens = 1000
	// firstRate is the seconds for a prompt token before any is measured. With the margin, it allows for a CPU.
	firstRate = 1.0 / 100
	// Ollama unloads a model after five minutes without a call.
	loadedFor = 4 * time.Minute
	// maxModels bounds Times, because clients choose the names of models.
	maxModels = 1024
)

// Times holds the longest silences that a pool's servers have had. The zero Times is empty.
type Times struct{ byModel map[string]silences }

type silences struct {
	rate       float64       // seconds before a first token, per prompt token; 0 if none is measured
	unstreamed time.Duration // before a response that was not streamed
}

func (t *Times) raise(model string, s silences) {
	if t.byModel == nil {
		t.byModel = make(map[string]silences)
	}
	known, ok := t.byModel[model]
	if !ok && len(t.byModel) >= maxModels {
		clear(t.byModel)
	}
	t.byModel[model] = silences{max(known.rate, s.rate), max(known.unstreamed, s.unstreamed)}
}

// firstToken returns the silence that the prompt of a call may cause.
func (t *Times) firstToken(c *Call) time.Duration {
	rate := t.byModel[c.Model].rate
	if rate == 0 {
		rate = firstRate
	}
	return max(minSilence, time.Duration(margin*rate*(c.Tokens+overheadTokens)*float64(time.Second)))
}

// Call is a request that has had no output yet.
type Call struct {
	Model  string
	Tokens float64 // the estimated prompt
	// Streams reports whether the request asks for a stream. It is called once, and only after a long silence.
	Streams func() bool
	// Buffered is set if the server may withhold a part of the stream. That also explains its silence on the calls behind this one.
	Buffered bool
	// Responded is set once the headers of a successful response have arrived.
	Responded bool
	// Move ends the request so that it can go elsewhere. It is nil if the call must stay. The package never calls it.
	Move func()

	stalled        bool
	started        time.Time
	asked, streams bool // the result of Streams
}

// Stalled reports whether Overdue or Stopped has returned the call. It returns false if c is nil.
func (c *Call) Stalled() bool { return c != nil && c.stalled }

func (c *Call) asksForStream() bool {
	if !c.asked {
		c.asked, c.streams = true, c.Streams()
	}
	return c.streams
}

// Server is the state of one server. The zero Server has no calls.
type Server struct {
	pending  []*Call
	buffered int          // the calls in flight that are Buffered, also after their first output
	outputAt atomic.Int64 // in Unix nanoseconds
	model    string       // of the latest first output
	askedAt  time.Time    // when Overdue last asked for a test of the server
}

// Start adds a call.
func (s *Server) Start(c *Call, now time.Time) {
	c.started = now
	if c.Buffered {
		s.buffered++
	}
	s.pending = append(s.pending, c)
}

// End removes a call, which may be nil.
func (s *Server) End(c *Call) {
	if c != nil && c.Buffered {
		s.buffered--
	}
	s.endWait(c)
}

// endWait removes a call from the pending ones, and reports whether it was one.
func (s *Server) endWait(c *Call) bool {
	at := slices.Index(s.pending, c)
	if at >= 0 {
		s.pending = slices.Delete(s.pending, at, at+1)
	}
	return at >= 0
}

// Output records that the server has produced something for a call.
func (s *Server) Output(now time.Time) { s.outputAt.Store(now.UnixNano()) }

// OutputSince reports whether the server has produced anything after t.
func (s *Server) OutputSince(t time.Time) bool { return s.outputAt.Load() > t.UnixNano() }

// FirstOutput is Output for the first output of a call. It ends the call's wait, and learns from it.
func (s *Server) FirstOutput(c *Call, streamed bool, t *Times, now time.Time) {
	if silence := s.silence(c, now); s.endWait(c) {
		t.learn(c, silence, streamed && s.buffered == 0)
	}
	s.model = c.Model
	s.Output(now)
}

func (t *Times) learn(c *Call, silence time.Duration, streamed bool) {
	if streamed {
		t.raise(c.Model, silences{rate: max(silence, time.Millisecond).Seconds() / (c.Tokens + overheadTokens)})
	} else {
		t.raise(c.Model, silences{unstreamed: silence})
	}
}

func (s *Server) silence(c *Call, now time.Time) time.Duration {
	return min(now.Sub(c.started), now.Sub(time.Unix(0, s.outputAt.Load())))
}

// owesToken reports whether a working server would have no other reason than the prompts to be silent on a call.
func (s *Server) owesToken(c *Call) bool {
	if s.buffered > 0 {
		return false
	}
	loaded := s.model == c.Model && c.started.Sub(time.Unix(0, s.outputAt.Load())) < loadedFor
	return c.Responded || loaded && c.asksForStream()
}

// Overdue returns the calls that should move. If test is set, the caller should send the server any request, and call Stopped if there
// is no response.
func (s *Server) Overdue(t *Times, now time.Time) (calls []*Call, test bool) {
	if len(s.pending) == 0 {
		return nil, false
	}
	oldest := s.pending[0]
	silence, bound := s.silence(oldest, now), minSilence
	if silence < minSilence {
		return nil, false
	}
	for _, c := range s.pending { // a long prompt also delays the others
		bound = max(bound, t.firstToken(c))
	}
	for _, c := range s.pending {
		if !c.Responded && !c.asksForStream() { // the later calls may be waiting for its slot or memory
			bound = max(bound, minUnstreamed, margin*t.byModel[c.Model].unstreamed)
		}
		if s.silence(c, now) >= bound && s.owesToken(c) {
			return s.take(t, s.owesToken, now), false
		}
	}
	if silence >= 2*t.byModel[oldest.Model].unstreamed && now.Sub(s.askedAt) >= minSilence {
		s.askedAt = now
		return nil, true
	}
	return nil, false
}

// Stopped returns the calls that should move from a server that has not responded to a test.
func (s *Server) Stopped(t *Times, now time.Time) []*Call {
	if s.OutputSince(s.askedAt) {
		return nil
	}
	return s.take(t, func(*Call) bool { return true }, now)
}

// take removes the calls that may move and pass a test. The bound of the first one doubles, because the server may only be slow.
func (s *Server) take(t *Times, test func(*Call) bool, now time.Time) (calls []*Call) {
	s.pending = slices.DeleteFunc(s.pending, func(c *Call) bool {
		c.stalled = c.Move != nil && test(c)
		if c.stalled {
			calls = append(calls, c)
		}
		return c.stalled
	})
	if len(calls) > 0 {
		if first := calls[0]; s.owesToken(first) {
			t.learn(first, 2*s.silence(first, now)/margin, true)
		} else {
			t.learn(first, s.silence(first, now), false)
		}
	}
	return calls
}
