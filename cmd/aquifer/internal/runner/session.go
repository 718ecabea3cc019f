package runner

import (
	"context"
	"crypto/subtle"
	"encoding/json/v2"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/replay"
	"github.com/aquifer-fleet/aquifer/internal/network/httpserver"
	"github.com/aquifer-fleet/aquifer/internal/wire/sdkerror"
)

// session is the node's side of one command. It serves the command's listener.
type session struct {
	hello
	node   *sharedNode
	server *http.Server
	log    *replay.Log   // nil without --resume
	exited chan struct{} // closed, under mu, when the command has exited
	active sync.WaitGroup
	// closeSockets ends the WebSockets, which the server does not track.
	closeSockets context.CancelFunc
	interceptor  *interceptor // nil without --intercept

	mu        sync.Mutex
	abandoned map[string]*call // by job ID; the calls whose clients have gone and that may still run
	replayed  int64
	hangUps   int64 // requests whose client left before the response
	keepError string
	gaveUp    map[string]time.Duration // by job ID; how long each call had waited when its client left the queue

	sideFailures map[string]int64 // see report.SideFailures

	busy           int       // the calls that are in progress
	commandExit    time.Time // zero while the command itself runs
	backgroundCall time.Time // when the latest call of a background process ended

	cachesByURL, overLimit atomic.Bool
	estimated              atomic.Int64 // the tokens of responses without usage; counted only under --max-tokens
	rejected               atomic.Int64 // by --max-tokens
}

// serve runs a session until its command and that command's descendants have exited, and its calls have ended.
func (n *sharedNode) serve(c *conn) {
	defer c.Close()
	files, err := c.receiveFiles()
	for _, f := range files {
		defer f.Close() //nolint:revive // they are needed until the session ends
	}
	s := &session{node: n, exited: make(chan struct{}), abandoned: make(map[string]*call), gaveUp: make(map[string]time.Duration)}
	if err != nil || c.receive(&s.hello) != nil {
		return
	}
	warnings, err := n.joinChecked(&s.hello)
	defer n.leave(&s.hello)
	if err == nil {
		err = s.start(files)
		defer s.interceptor.close()
	}
	if err != nil {
		_ = c.send(report{Error: err.Error()})
		return
	}
	if s.log != nil && s.log.Damage() != "" {
		warnings = append(warnings, "--resume: "+s.log.Damage())
	}
	var p poll
	for r := (report{Warnings: warnings}); c.send(r) == nil && c.receive(&p) == nil && !p.Exited; {
		r = s.report()
	}
	if s.Batch != nil {
		s.stop() // first, so that no request creates another batch
		s.drainBatches(files[1])
		return
	}
	s.awaitDescendants(c)
	finishing := s.stop()
	last := s.report()
	last.Finishing = min(len(finishing), last.InFlight)
	_ = c.send(last) // aquifer run may have exited or been killed
	s.finish(finishing)
}

func (s *session) start(files []*os.File) error {
	if len(files) > 1 && s.Batch == nil {
		log, err := replay.Open(files[1])
		if err != nil {
			return fmt.Errorf("--resume: %w", err)
		}
		if s.log = log; s.Rejoined {
			log.SkipKept()
		}
	}
	listener, err := net.FileListener(files[0])
	if err != nil {
		return err
	}
	handler, err := s.handler()
	if err != nil {
		return err
	}
	s.server = httpserver.NewServer(handler, slog.New(slog.DiscardHandler))
	requests, cancel := context.WithCancel(context.Background())
	s.server.BaseContext, s.closeSockets = func(net.Listener) context.Context { return requests }, cancel
	go func() { _ = s.server.Serve(listener) }() // until stop
	return files[0].Close()                      // the listener has a copy
}

// ServeHTTP serves the routes under the command's secret, and the whole API under the console's.
func (s *session) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	first, rest, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	is := func(secret string) bool { return subtle.ConstantTimeCompare([]byte(first), []byte(secret)) == 1 }
	switch {
	case is(s.Secret) && strings.HasPrefix(rest, "via/"):
		http.StripPrefix("/"+first, http.HandlerFunc(s.serveBaseURL)).ServeHTTP(w, r)
	case is(s.ConsoleSecret):
		http.StripPrefix("/"+first, s.node.Handler()).ServeHTTP(w, r)
	default:
		reject(w, http.StatusUnauthorized, "the URL must start with a base URL that aquifer run has given to its command")
	}
}

func reject(w http.ResponseWriter, status int, message string) {
	writeError(w, status, sdkerror.Detail{Message: message})
}

func writeError(w http.ResponseWriter, status int, d sdkerror.Detail) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.MarshalWrite(w, sdkerror.New(d)) // the client may have gone
}

// enter counts a call, unless the command has exited.
func (s *session) enter() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.exited:
		return false
	default:
		s.active.Add(1)
		s.busy++
		return true
	}
}

// leave ends a call that enter has counted.
func (s *session) leave() {
	defer s.active.Done()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.busy--
	if !s.commandExit.IsZero() && time.Since(s.commandExit) > exitGrace {
		s.backgroundCall = time.Now()
	}
}

func (s *session) report() report {
	s.mu.Lock()
	r := report{Replayed: s.replayed, HangUps: s.hangUps, KeepError: s.keepError, Tokens: make(map[string]tokens)}
	for _, waited := range s.gaveUp {
		r.GaveUp, r.PatienceMS = r.GaveUp+1, max(r.PatienceMS, waited.Milliseconds())
	}
	r.SideFailures = maps.Clone(s.sideFailures)
	s.mu.Unlock()
	if s.interceptor != nil {
		r.PassedHosts = s.interceptor.proxy.PassedHosts()
	}
	r.CachesByURL, r.OverLimit = s.cachesByURL.Load(), s.rejected.Load()
	r.UsedTokens = s.UsedTokens + s.estimated.Load()
	routes, _ := s.node.Client().Routes(context.Background(), s.User) // fails only if the node has stopped
	for _, route := range routes {
		for _, k := range route.Keys {
			r.Waiting, r.InFlight = r.Waiting+k.Waiting, r.InFlight+k.InFlight
			r.Calls, r.Failed, r.Throttled = r.Calls+k.Calls, r.Failed+k.Failed, r.Throttled+k.Throttled
			r.WaitMS += k.WaitTotalMS
			r.UsedTokens += k.InputTokens + k.OutputTokens
			if k.Waiting > 0 && k.DrainMS >= r.DrainMS {
				r.DrainMS, r.Bottleneck = k.DrainMS, k.Bottleneck
			}
			r.addTokens(k)
		}
	}
	return r
}
