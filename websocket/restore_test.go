package websocket_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	ws "github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/pebblelog"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/valkeylog"
)

var lasting = transcript.Retention{MaxEntries: 1000, TTL: time.Hour}

// restorable starts a store. Its snapshot function returns one that starts a store with the data of that moment.
type restorable func(*testing.T) (_ transcript.Store, snapshot func() func() transcript.Store)

func pebbleOn(t *testing.T, fs vfs.FS) transcript.Store {
	s := pebblelog.New(pebblelog.Config{Dir: "db", FS: fs, Retention: lasting})
	var running sync.WaitGroup
	running.Go(func() { s.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return s
}

func valkeyOn(t *testing.T, server *valkeytest.Server) transcript.Store {
	l, err := link.New(link.Config{URL: server.URL(), Timeout: time.Minute, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	return valkeylog.New(valkeylog.Config{Link: l, Retention: lasting, Shards: 1})
}

func volumeSnapshot(t *testing.T) (transcript.Store, func() func() transcript.Store) {
	fs := vfs.NewCrashableMem()
	return pebbleOn(t, fs), func() func() transcript.Store {
		copied := fs.CrashClone(vfs.CrashCloneCfg{})
		return func() transcript.Store { return pebbleOn(t, copied) }
	}
}

func rdbFile(t *testing.T) (transcript.Store, func() func() transcript.Store) {
	server := valkeytest.Start(t)
	return valkeyOn(t, server), func() func() transcript.Store {
		server.Do("SAVE")
		return func() transcript.Store {
			server.Kill()
			server.Restart()
			return valkeyOn(t, server)
		}
	}
}

func staleReplica(t *testing.T) (transcript.Store, func() func() transcript.Store) {
	primary := valkeytest.Start(t, "--repl-diskless-sync-delay", "0")
	replica := valkeytest.Start(t, "--replicaof", "127.0.0.1", strconv.Itoa(primary.Port()))
	catchUp := func(mark string) {
		primary.Do("SET", "mark", mark)
		valkeytest.Until(t, func() error {
			if info, _ := replica.Do("INFO", "replication").ToString(); !strings.Contains(info, "link_status:up") || replica.Get("mark") != mark {
				return errors.New("the replica is behind")
			}
			return nil
		})
	}
	catchUp("start")
	return valkeyOn(t, primary), func() func() transcript.Store {
		catchUp("snapshot")
		replica.Do("REPLICAOF", "NO", "ONE")
		return func() transcript.Store { return valkeyOn(t, replica) }
	}
}

// record appends an event for each letter.
func record(t *testing.T, s transcript.Store, letters string) {
	t.Helper()
	b := transcript.Batch{Writer: letters}
	for _, id := range letters {
		b.Entries = append(b.Entries, transcript.Entry{Direction: transcript.FromBackend, Type: protocol.TypeEvent, MessageID: string(id)})
	}
	if _, err := s.Append(t.Context(), "s", b); err != nil {
		t.Fatal(err)
	}
}

// replay returns the IDs of the events that a client gets after a cursor, or "gap", and its cursor afterwards.
func replay(t *testing.T, s transcript.Store, after protocol.Cursor) (ids string, _ protocol.Cursor) {
	t.Helper()
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if conn, err := ws.Accept(w, r, &ws.AcceptOptions{Subprotocols: []string{protocol.Subprotocol}}); err == nil {
			conn.Read(t.Context())
			conn.CloseNow()
		}
	}))
	defer backend.Close()
	server := websocket.New(websocket.Config{
		Store: s, DefaultUpstream: "ws://backend", StoreTimeout: time.Minute, HandshakeTimeout: time.Minute,
		Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, backend.Listener.Addr().String())
		},
	})
	defer func() { <-server.Shutdown(0, time.Minute) }()
	front := httptest.NewServer(server)
	defer front.Close()
	conn, resp, err := ws.Dial(t.Context(), front.URL+"?session_id=s&after="+after.String(), &ws.DialOptions{Subprotocols: []string{protocol.Subprotocol}})
	if resp != nil && resp.StatusCode == http.StatusConflict {
		return "gap", after
	}
	if err != nil {
		t.Fatal(err)
	}
	defer conn.CloseNow()
	for {
		_, data, err := conn.Read(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		switch e, _ := protocol.Parse(data); {
		case e.State == protocol.StateReplayComplete:
			return ids, after
		case e.MovesCursor():
			ids, after = ids+e.MessageID, e.StreamID
		}
	}
}

func TestRestoredStoreRejectsOnlyTheCursorsThatItHasLost(t *testing.T) {
	for name, start := range map[string]restorable{"volume": volumeSnapshot, "RDB file": rdbFile, "replica": staleReplica} {
		t.Run(name, func(t *testing.T) {
			store, snapshot := start(t)
			expect := func(after protocol.Cursor, want string) protocol.Cursor {
				t.Helper()
				got, cursor := replay(t, store, after)
				if got != want {
					t.Errorf("the replay after %v is %q, want %q", after, got, want)
				}
				return cursor
			}
			record(t, store, "abcd")
			kept := expect(protocol.Cursor{}, "abcd")
			restore := snapshot()
			record(t, store, "efghij")
			lost := expect(kept, "efghij")

			store = restore()
			expect(lost, "gap")
			record(t, store, "0123456789")
			expect(lost, "gap")
			newer := expect(kept, "0123456789")
			record(t, store, "z")
			expect(newer, "z")
		})
	}
}
