package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// wsPatience bounds the recovery of all sessions from one fault.
const wsPatience = 2 * time.Minute

// wsWorld is a node process between clients and the sink's echo backend, with a faulty link on each side.
type wsWorld struct {
	// credentials are those of the users' sockets. A replay with others would take over the session.
	credentials http.Header

	t                       *testing.T
	node                    *restartableNode
	nodeAddr                string
	clientLink, backendLink *faultyLink
	backendLog              *commandLog
	users                   []*wsUser
}

// newWSWorld starts the node. Its default backend is the echo backend.
func newWSWorld(t *testing.T, env ...string) *wsWorld {
	t.Helper()
	w := &wsWorld{t: t, nodeAddr: reservedAddr(t), backendLog: &commandLog{bySession: map[string][]string{}}}
	backend := httptest.NewServer(&sink{out: w.backendLog})
	t.Cleanup(backend.Close)
	w.clientLink, w.backendLink = newFaultyLink(t, w.nodeAddr), newFaultyLink(t, backend.Listener.Addr().String())
	w.node = newRestartableNode(t, t.TempDir(), "defaults: {rps: 1}", append([]string{
		"AQUIFER_LISTEN=" + w.nodeAddr, "AQUIFER_WS_DEFAULT_UPSTREAM=ws://" + w.backendLink.addr,
		"AQUIFER_WS_CONNECT_RPS=1000", "AQUIFER_WS_SLOW_START_RPS=1000", "AQUIFER_WS_DRAIN_GRACE_SECONDS=1",
	}, env...)...)
	w.node.begin()
	t.Cleanup(func() {
		if t.Failed() {
			log := w.node.log()
			t.Logf("the node's log ends with:\n%s", log[max(0, len(log)-4000):])
		}
	})
	return w
}

// commandLog receives the sink's output and keeps the IDs of the commands of each session.
type commandLog struct {
	mu        sync.Mutex // guards bySession
	bySession map[string][]string
}

func (l *commandLog) Write(line []byte) (int, error) {
	var a arrival
	if err := json.Unmarshal(line, &a); err != nil {
		return 0, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bySession[a.Session] = append(l.bySession[a.Session], a.Message)
	return len(line), nil
}

func (l *commandLog) of(session string) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.bySession[session])
}

// wsUser is the application on top of one client, in Go or in JavaScript.
type wsUser struct {
	session string
	send    func(id string) error // queues a command whose payload is its ID

	mu                         sync.Mutex // guards all below
	sent                       []string
	recorded, echoed, reported map[string]int // by command ID
	received                   []string       // acks and events, as transcriptLine writes them
	faults                     []string
}

func (w *wsWorld) newUser() *wsUser {
	u := &wsUser{
		session:  fmt.Sprint("session-", len(w.users)),
		recorded: map[string]int{}, echoed: map[string]int{}, reported: map[string]int{},
	}
	w.users = append(w.users, u)
	return u
}

func transcriptLine(e protocol.Envelope) string {
	if e.Type == protocol.TypeLoss { // a store has the reason as the payload
		e.Payload = (&protocol.Envelope{Reason: e.Reason}).AppendJSON(nil)
	}
	return fmt.Sprintf("%s %s %s %s %s", e.StreamID, e.Type, e.MessageID, e.CausedBy, e.Payload)
}

func (u *wsUser) handle(e protocol.Envelope) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch {
	case e.Type == protocol.TypeAck, e.Type == protocol.TypeLoss:
		u.received = append(u.received, transcriptLine(e))
	case e.Type == protocol.TypeEvent:
		u.received = append(u.received, transcriptLine(e))
		u.echoed[e.CausedBy]++
	case e.Type == protocol.TypeCommandRecorded:
		u.recorded[e.MessageID]++
	case e.Reason == protocol.ReasonMaybeExecuted:
		u.reported[e.MessageID]++
	case e.Type != protocol.TypeStatus:
		u.faults = append(u.faults, string(e.AppendJSON(nil)))
	}
	return nil
}

func (u *wsUser) fail(err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.faults = append(u.faults, err.Error())
}

// sendNext sends a command unless several are unrecorded or unanswered. On a slow machine, echoes would otherwise fall ever further
// behind. Each fault can cost a session the echo of one acknowledged command, so the second limit exceeds the number of faults.
func (u *wsUser) sendNext() {
	u.mu.Lock()
	id := fmt.Sprint("c", len(u.sent))
	room := len(u.sent)-len(u.recorded) < 8 && len(u.sent)-len(u.echoed)-len(u.reported) < 16
	if room {
		u.sent = append(u.sent, id)
	}
	u.mu.Unlock()
	if !room {
		return
	}
	if err := u.send(id); err != nil {
		u.fail(err)
	}
}

// survive runs traffic on all sessions and applies each fault once every session has recovered from the one before.
// It then stops the traffic and waits for the last responses.
func (w *wsWorld) survive(interval time.Duration, faults ...func()) {
	w.t.Helper()
	ctx, stop := context.WithCancel(w.t.Context())
	var traffic sync.WaitGroup
	defer traffic.Wait()
	defer stop()
	for i, u := range w.users {
		traffic.Go(func() {
			for wait := interval * time.Duration(i) / time.Duration(len(w.users)); pause(ctx, wait) == nil; wait = interval {
				u.sendNext()
			}
		})
	}
	w.awaitRoundTrips("the start")
	for i, fault := range faults {
		fault()
		w.awaitRoundTrips(fmt.Sprint("fault ", i+1))
	}
	stop()
	traffic.Wait()
	for _, u := range w.users {
		eventually(w.t, wsPatience, func() string { return u.session + " waits for its last echo" }, u.finish)
	}
}

// finish reports whether the last command has its echo, which is then the last entry of the transcript. If that command
// is in doubt, finish sends another.
func (u *wsUser) finish() bool {
	u.mu.Lock()
	last := u.sent[len(u.sent)-1]
	echoed, inDoubt, recorded := u.echoed[last] > 0, u.reported[last] > 0, len(u.recorded) == len(u.sent)
	u.mu.Unlock()
	if inDoubt && !echoed {
		u.sendNext()
	}
	return echoed && recorded
}

// awaitRoundTrips waits until every session has the echo of a command that it sends from now on.
func (w *wsWorld) awaitRoundTrips(after string) {
	w.t.Helper()
	from := make([]int, len(w.users))
	w.await(after, func(i int, u *wsUser) bool {
		from[i] = len(u.sent)
		return true
	})
	w.await("a round trip after "+after, func(i int, u *wsUser) bool {
		return slices.ContainsFunc(u.sent[from[i]:], func(id string) bool { return u.echoed[id] > 0 })
	})
}

// await waits until done holds for each user in turn. It calls done with the user's mutex held.
func (w *wsWorld) await(what string, done func(i int, u *wsUser) bool) {
	w.t.Helper()
	for i, u := range w.users {
		var state string
		eventually(w.t, wsPatience, func() string { return state }, func() bool {
			u.mu.Lock()
			defer u.mu.Unlock()
			if len(u.faults) > 0 {
				w.t.Fatalf("%s, waiting for %s: %q", u.session, what, u.faults)
			}
			state = fmt.Sprintf("%s waits for %s: %d sent, %d recorded, %d echoed, %d reported",
				u.session, what, len(u.sent), len(u.recorded), len(u.echoed), len(u.reported))
			return done(i, u)
		})
	}
}

// withoutFinalMarkers drops the loss markers after the last message. Reading a transcript by replay opens a backend connection,
// which can record one.
func withoutFinalMarkers(lines []string) []string {
	for len(lines) > 0 && strings.Fields(lines[len(lines)-1])[1] == string(protocol.TypeLoss) {
		lines = lines[:len(lines)-1]
	}
	return lines
}

// wsTally is what all sessions have seen.
type wsTally struct {
	Sessions, Received, Commands   int
	Delivered, Reported, Forfeited int // Forfeited commands were reported and did not reach the backend
}

// verify checks that each client has exactly its transcript, and that each command was delivered once or reported.
func (w *wsWorld) verify() (sum wsTally) {
	w.t.Helper()
	for _, u := range w.users {
		transcript, delivered := w.replay(u.session), w.backendLog.of(u.session)
		u.mu.Lock()
		if len(u.faults) > 0 {
			w.t.Errorf("%s: %q", u.session, u.faults)
		}
		if !slices.Equal(withoutFinalMarkers(u.received), withoutFinalMarkers(transcript)) {
			w.t.Errorf("%s received\n%s\nbut its transcript is\n%s", u.session, strings.Join(u.received, "\n"), strings.Join(transcript, "\n"))
		}
		arrived := slices.DeleteFunc(slices.Clone(u.sent), func(id string) bool { return !slices.Contains(delivered, id) })
		if !slices.Equal(delivered, arrived) {
			w.t.Errorf("%s: the backend got commands twice or out of order: %q", u.session, delivered)
		}
		for _, id := range u.sent {
			if u.recorded[id] != 1 || u.echoed[id] > 1 || u.reported[id] > 1 || u.reported[id] == 0 && !slices.Contains(delivered, id) {
				w.t.Errorf("%s: %s was confirmed %d times, echoed %d times and reported %d times; delivered: %v",
					u.session, id, u.recorded[id], u.echoed[id], u.reported[id], slices.Contains(delivered, id))
			}
		}
		sum = wsTally{
			sum.Sessions + 1, sum.Received + len(u.received), sum.Commands + len(u.sent),
			sum.Delivered + len(delivered), sum.Reported + len(u.reported), sum.Forfeited + len(u.sent) - len(delivered),
		}
		u.mu.Unlock()
	}
	w.t.Logf("%+v", sum)
	return sum
}

// replay reads a whole transcript over a plain socket, without the client that is under test.
func (w *wsWorld) replay(session string) (lines []string) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), patience)
	defer cancel()
	conn, _, err := websocket.Dial(ctx, "ws://"+w.nodeAddr+"/websocket?session_id="+session, &websocket.DialOptions{
		Subprotocols: []string{protocol.Subprotocol}, HTTPClient: &http.Client{Transport: &http.Transport{}},
		HTTPHeader: w.credentials,
	})
	if err != nil {
		w.t.Fatal(err)
	}
	defer conn.CloseNow()
	for {
		_, data, err := conn.Read(ctx)
		if err != nil {
			w.t.Fatal(err)
		}
		switch e, err := protocol.Parse(data); {
		case err != nil:
			w.t.Fatal(err)
		case e.State == protocol.StateReplayComplete:
			return lines
		case e.Type != protocol.TypeStatus:
			lines = append(lines, transcriptLine(e))
		}
	}
}

// crashNode kills the node with responses in flight, so that the clients need a replay, and starts it again.
func (w *wsWorld) crashNode() {
	w.clientLink.loseResponses()
	w.node.kill()
	w.node.begin()
}

// restartNode stops the node gracefully and starts it again.
func (w *wsWorld) restartNode() {
	w.node.stop()
	w.node.begin()
}

// cutting returns a fault that makes a link lose responses and then cuts it.
func cutting(l *faultyLink) func() {
	return func() {
		l.loseResponses()
		l.cut()
	}
}
