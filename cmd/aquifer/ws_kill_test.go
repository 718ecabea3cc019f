package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	wsclient "github.com/aquifer-fleet/aquifer/websocket/client"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

const (
	killSessions = 200
	killInterval = 200 * time.Millisecond // between two commands of a session
)

func TestWebSocketSessionsSurviveKillsWithPebble(t *testing.T) {
	if testing.Short() {
		t.Skip("kills a real node under 200 sessions")
	}
	w := newWSWorld(t)
	w.addGoClients(killSessions)
	w.survive(killInterval, w.crashNode, cutting(w.clientLink), cutting(w.backendLink), w.crashNodeUnderLoad, w.restartNode)
	if w.verify().Reported == 0 {
		t.Error("no command was in doubt, although the backend's acks were lost")
	}
}

func TestWebSocketSessionsSurviveKillsWithValkey(t *testing.T) {
	if testing.Short() {
		t.Skip("kills a real node and a real Valkey under 200 sessions")
	}
	valkey := valkeytest.Start(t, "--appendonly", "yes", "--appendfsync", "always")
	valkeyLink := newFaultyLink(t, valkey.Addr)
	w := newWSWorld(t, "AQUIFER_VALKEY_URL=valkey://"+valkeyLink.addr)
	w.addGoClients(killSessions)
	w.survive(killInterval, w.crashNode, valkey.Restart, cutting(valkeyLink), cutting(w.clientLink), cutting(w.backendLink),
		w.crashNodeUnderLoad, w.restartNode)
	if w.verify().Reported == 0 {
		t.Error("no command was in doubt, although the backend's acks were lost")
	}
	for _, u := range w.users {
		u.mu.Lock()
		stream := backendEntries(t, valkey, u.session)
		if !slices.Equal(withoutFinalMarkers(withoutJump(u.received, stream)), withoutFinalMarkers(stream)) {
			t.Errorf("%s received %q, but its stream holds %q", u.session, u.received, stream)
		}
		u.mu.Unlock()
	}
}

// withoutJump undoes one jump of the received cursors. From a restart of Valkey on, they are ahead of the stream's IDs by a constant.
func withoutJump(received, stream []string) []string {
	split := func(line string) (protocol.Cursor, string) {
		id, rest, _ := strings.Cut(line, " ")
		cursor, _ := protocol.ParseCursor(id)
		return cursor, rest
	}
	lines := slices.Clone(received)
	var jump uint64
	for i := range min(len(lines), len(stream)) {
		cursor, rest := split(lines[i])
		if stored, _ := split(stream[i]); jump == 0 && cursor.Seq > stored.Seq {
			jump = cursor.Seq - stored.Seq
		}
		cursor.Seq -= jump
		lines[i] = cursor.String() + " " + rest
	}
	return lines
}

// crashNodeUnderLoad kills the node while every link works, and starts it again.
func (w *wsWorld) crashNodeUnderLoad() {
	w.node.kill()
	w.node.begin()
}

// addGoClients runs n clients until the test ends.
func (w *wsWorld) addGoClients(n int) {
	w.t.Helper()
	var running sync.WaitGroup
	w.t.Cleanup(running.Wait)
	ctx := w.t.Context()
	for range n {
		u := w.newUser()
		c, err := wsclient.New(wsclient.Config{URL: "ws://" + w.clientLink.addr, SessionID: u.session, MaxBackoff: time.Second})
		if err != nil {
			w.t.Fatal(err)
		}
		u.send = func(id string) error {
			_, err := c.Send(ctx, wsclient.Command{ID: id, Payload: []byte(strconv.Quote(id))})
			return err
		}
		running.Go(func() {
			if err := c.Run(ctx, u.handle); err != context.Canceled {
				u.fail(fmt.Errorf("Run returned %w", err))
			}
		})
	}
}

// backendEntries reads a session's acks and events from Valkey itself, as transcriptLine writes them.
func backendEntries(t *testing.T, valkey *valkeytest.Server, session string) (lines []string) {
	t.Helper()
	entries, err := valkey.Do("XRANGE", fmt.Sprintf("aqueduct:ws:%x", sha256.Sum256([]byte(session))), "-", "+").AsXRange()
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if f := e.FieldValues; f["direction"] == "backend" {
			lines = append(lines, fmt.Sprintf("%s %s %s %s %s", e.ID, f["type"], f["message_id"], f["caused_by"], f["payload"]))
		}
	}
	return lines
}
