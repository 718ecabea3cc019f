package websockets_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	ws "github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// wsInboxes is a server with little memory, whose sessions get their events from the store.
type wsInboxes struct {
	fixture.WSStage
	store  transcript.Store
	budget *wsBudget
	url    string
}

func newWSInboxes(t *testing.T, f *nodetest.Fleet) *wsInboxes {
	s := &wsInboxes{WSStage: fixture.NewWSStage(t, f), budget: &wsBudget{size: 8 << 20}, url: wsProxyURL}
	serveWS(t, f, func(c *websocket.Config) { c.Memory, s.store = s.budget, c.Store })
	return s
}

// open returns a socket that nothing reads yet.
func (s *wsInboxes) open(session string, edit ...func(*ws.DialOptions)) *ws.Conn {
	peer, _ := s.Try(s.url, "backend=none&session_id="+session, edit...)
	peer.Conn.SetReadLimit(-1)
	s.T.Cleanup(func() { peer.Conn.CloseNow() })
	return peer.Conn
}

func (s *wsInboxes) add(session string, number int, payload []byte) {
	event := transcript.Entry{
		Direction: transcript.FromBackend, Type: protocol.TypeEvent, MessageID: protocol.PrefixAppend + strconv.Itoa(number),
		Payload: payload,
	}
	if _, err := s.store.Append(s.T.Context(), session, transcript.Batch{Entries: []transcript.Entry{event}}); err != nil {
		s.T.Fatal(err)
	}
}

func wsCompressed(o *ws.DialOptions) { o.CompressionMode = ws.CompressionNoContextTakeover }

// wsNoise returns a payload that does not shrink much when it is compressed.
func wsNoise(size int) []byte {
	var text strings.Builder
	for text.Len() < size {
		text.WriteString(rand.Text() + "é")
	}
	return []byte(`"` + text.String() + `"`)
}

// wsNextEvent joins parts, and pauses after each 16 KiB.
func wsNextEvent(conn *ws.Conn, pause time.Duration) (protocol.Envelope, error) {
	var message bytes.Buffer
	for {
		_, r, err := conn.Reader(context.Background())
		var part bytes.Buffer
		for err == nil {
			_, err = io.CopyN(&part, r, 16<<10)
			time.Sleep(pause)
		}
		if err != io.EOF {
			return protocol.Envelope{}, err
		}
		message.Write(bytes.TrimLeft(part.Bytes()[:1], "+="))
		message.Write(part.Bytes()[1:])
		if part.Bytes()[0] == '+' {
			continue
		}
		if e, err := protocol.Parse(message.Bytes()); err != nil || e.Type == protocol.TypeEvent {
			return e, err
		}
		message.Reset()
	}
}

func (s *wsInboxes) expect(conn *ws.Conn, pause time.Duration, number int, payload []byte) bool {
	e, err := wsNextEvent(conn, pause)
	if err != nil || e.MessageID != protocol.PrefixAppend+strconv.Itoa(number) || !bytes.Equal(e.Payload, payload) {
		s.T.Errorf("got %q with %d bytes and %v, want the event %d", e.MessageID, len(e.Payload), err, number)
		return false
	}
	return true
}

// expectPromptDelivery sends events to the sleepers' sessions and to Bob, who must get each within a time.
func (s *wsInboxes) expectPromptDelivery(sleepers []string, within time.Duration) {
	bob, payload := s.open("bob"), wsNoise(300<<10)
	for i := range 4 {
		for _, session := range sleepers {
			s.add(session, i, payload)
		}
		time.Sleep(10 * time.Millisecond)
		began := time.Now()
		s.add("bob", i, payload)
		if s.expect(bob, 0, i, payload); time.Since(began) > within {
			s.T.Fatalf("Bob waited %v for the event %d", time.Since(began), i)
		}
	}
}

func TestWebSocketSleepingReadersDelayNoOtherSession(t *testing.T) {
	for _, c := range []struct{ sessions, readers int }{{1, 200}, {40, 1}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
				s := newWSInboxes(t, f)
				var rooms []string
				for i := range c.sessions {
					rooms = append(rooms, strconv.Itoa(i))
					for range c.readers {
						s.open(rooms[i])
					}
				}
				s.expectPromptDelivery(rooms, 2*time.Second)
				if s.budget.Charge(0); s.budget.peak > s.budget.size {
					t.Errorf("the readers took %d bytes", s.budget.peak)
				}
			})
		})
	}
}

func TestWebSocketReaderGetsWhatItFreedWhileItStalled(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		s := newWSInboxes(t, f)
		var payloads [][]byte
		for i := range 12 {
			payloads = append(payloads, wsNoise([]int{400 << 10, 100, 20 << 10, 20 << 10}[i%4]))
			s.add("room", i, payloads[i])
		}
		var readers sync.WaitGroup
		for range 3 {
			for _, conn := range []*ws.Conn{
				s.open("room"), s.open("room", wsCompressed),
				s.open("room&parts=true"), s.open("room&parts=true", wsCompressed),
			} {
				readers.Go(func() {
					time.Sleep(10 * time.Second)
					for i := 0; i < len(payloads) && s.expect(conn, 500*time.Millisecond, i, payloads[i]); i++ {
					}
				})
			}
		}
		s.expectPromptDelivery(nil, 2*time.Second)
		readers.Wait()
		if time.Sleep(time.Second); s.budget.Available() != s.budget.size {
			t.Errorf("idle readers leave %d bytes", s.budget.Available())
		}
	})
}

func TestWebSocketReaderIsClosedIfItsFreedMessageIsGone(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		s := newWSInboxes(t, f)
		s.budget.Charge(s.budget.size)
		s.add("room", 0, wsNoise(900<<10))
		sleeper := s.open("room")
		time.Sleep(time.Second)
		s.expectPromptDelivery(nil, time.Second)
		if err := s.store.Delete(t.Context(), transcript.KeyOf("room")); err != nil {
			t.Fatal(err)
		}
		if e, err := wsNextEvent(sleeper, 0); err == nil {
			t.Errorf("got %q with %d bytes", e.MessageID, len(e.Payload))
		}
	})
}

func TestWebSocketSleepingReadersOfABridgeDelayNoOtherSession(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		s := newWSInboxes(t, f)
		process := f.Net.Machine("bridge.test").Process()
		l, err := process.Listen(t.Context(), "tcp", ":80")
		if err != nil {
			t.Fatal(err)
		}
		owner := func(*http.Request, string) (*websocket.Peer, error) {
			return &websocket.Peer{Address: wsProxyURL, Sign: func(*http.Request) {}}, nil
		}
		bridge := websocket.New(websocket.Config{
			Store: s.store, Memory: &wsBudget{size: 8 << 20}, Cluster: &websocket.Cluster{Owner: owner, Dial: process.Dial},
		})
		server := &http.Server{Handler: bridge}
		go server.Serve(l)
		defer server.Close()
		defer func() { <-bridge.Shutdown(0, time.Second) }()
		s.url = "http://bridge.test"
		for range 20 {
			s.open("room")
		}
		s.expectPromptDelivery([]string{"room"}, time.Second)
		plain, compressed := s.open("sizes"), s.open("sizes", wsCompressed)
		for i, size := range []int{100, 32<<10 - 200, 32 << 10, 100, 60 << 10, 400 << 10} {
			payload := wsNoise(size)
			s.add("sizes", i, payload)
			s.expect(plain, 0, i, payload)
			s.expect(compressed, time.Second, i, payload)
		}
	})
}
