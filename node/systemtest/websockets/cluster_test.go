package websockets_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	ws "github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// wsSessionOfB returns a session ID that the node b owns in a cluster with a.
func wsSessionOfB() string {
	members, session := []cluster.Member{{ID: "a", State: cluster.Active}, {ID: "b", State: cluster.Active}}, "s"
	for cluster.Rank(members, session)[0].ID != "b" {
		session += "s"
	}
	return session
}

func startWSCluster(t *testing.T, f *nodetest.Fleet) (entry, owner *nodetest.Node) {
	member := func(c *node.Config) {
		c.Cluster.Enabled, c.Cluster.SelfID, c.Cluster.SelfAddr = true, c.NodeID, "http://"+c.NodeID+".test"
		c.Cluster.Members, c.Cluster.PeerSecret = []string{"a=http://a.test", "b=http://b.test"}, []string{"a secret of the two nodes"}
	}
	entry, owner = f.Node("a", member), f.Node("b", member)
	f.Until(time.Minute, "both are ready", func() bool {
		return entry.Client().Ready(t.Context()) == nil && owner.Client().Ready(t.Context()) == nil
	})
	time.Sleep(time.Second) // the first node may have tried the second before that was listening
	return entry, owner
}

// runWSCluster plays a scenario with two nodes and a session whose transcript is on owner.
func runWSCluster(t *testing.T, play func(t *testing.T, entry, owner *nodetest.Node, s fixture.WSStage, session string)) {
	t.Helper()
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		entry, owner := startWSCluster(t, f)
		play(t, entry, owner, fixture.NewWSStage(t, f), wsSessionOfB())
	})
}

func TestWebSocketIsBridgedToTheOwnerOfItsTranscript(t *testing.T) {
	runWSCluster(t, func(t *testing.T, entry, owner *nodetest.Node, s fixture.WSStage, session string) {
		client, backend := s.Open(entry.URL(), "session_id="+session, fixture.WSHeader("Authorization", "Bearer t"))
		if backend.Header.Get("Authorization") != "Bearer t" || backend.Header.Get("X-Aquifer-Peer-Signature") != "" {
			t.Errorf("the backend got the header %v", backend.Header)
		}
		time.Sleep(5 * time.Minute)
		client.Command("c1")
		backend.Expect("command c1")
		backend.Ack("c1")
		backend.Conn.Close(4001, "done")
		client.Expect("command_recorded c1", "ack c1")
		client.ExpectClose(4001)
		if here, there := entry.Gauge("aquifer_websocket_messages_total"), owner.Gauge("aquifer_websocket_messages_total"); here != 0 || there != 2 {
			t.Errorf("the entry node recorded %v messages and the owner %v", here, there)
		}
		s.Dial(owner.URL(), "session_id="+session).Until("ack c1")
		s.Rejected(entry.URL(), "session_id="+session+"&after=1-1", 409, `"newest"`)
	})
}

func TestWebSocketGets503WhileItsOwnerIsDown(t *testing.T) {
	runWSCluster(t, func(t *testing.T, entry, owner *nodetest.Node, s fixture.WSStage, session string) {
		client, backend := s.Open(entry.URL(), "session_id="+session)
		backend.Event("e1")
		backend.Event("e2")
		first := client.Expect("event e1")
		client.Expect("event e2")
		owner.Kill(nodetest.ProcessDeath)
		if reason := client.ExpectClose(1013); !strings.Contains(reason, "owner_lost") {
			t.Errorf("the reason is %s", reason)
		}
		if h := s.Rejected(entry.URL(), wsResume(session, first), 503, "unavailable").Header; h.Get("Retry-After") != "1" {
			t.Errorf("the header is %v", h)
		}
		owner.Start()
		time.Sleep(5 * time.Second)
		client = s.Dial(entry.URL(), wsResume(session, first))
		client.Expect("replaying", "event e2", "replay_complete", "connecting", "loss recording_interrupted")

		start := time.Now()
		owner.Leave()
		client.Until("server_draining")
		if h := s.Rejected(entry.URL(), "session_id="+session, 503, "draining").Header; h.Get("X-Aqueduct-Node-State") != "" {
			t.Errorf("the entry node claims to drain: %v", h)
		}
		owner.Left(start)
	})
}

func TestWebSocketClientThatLeavesItsHandshakeCausesNoWarning(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		entry, owner := startWSCluster(t, f)
		s, session := fixture.NewWSStage(t, f), wsSessionOfB()
		f.Net.Cut(entry.Machine, owner.Machine)
		defer f.Net.Heal(entry.Machine, owner.Machine)
		_, _, err := ws.Dial(t.Context(), entry.URL()+"/websocket?session_id="+session, &ws.DialOptions{
			HTTPClient:   &http.Client{Transport: s.Transport, Timeout: 100 * time.Millisecond},
			Subprotocols: []string{protocol.Subprotocol}, HTTPHeader: http.Header{http.CanonicalHeaderKey(protocol.HeaderUpstreamURL): {s.URL}},
		})
		time.Sleep(time.Second)
		if warnings := fixture.Logged(entry, "owner unavailable"); !errors.Is(err, context.DeadlineExceeded) || warnings > 0 {
			t.Errorf("got %v and %d warnings", err, warnings)
		}
	})
}

func TestWebSocketBridgeClosesWhenItsNodeStops(t *testing.T) {
	runWSCluster(t, func(_ *testing.T, entry, _ *nodetest.Node, s fixture.WSStage, session string) {
		client, backend := s.Open(entry.URL(), "session_id="+session)
		entry.Stop()
		client.Expect("server_draining")
		client.ExpectClose(1012)
		backend.ExpectClose(1001)
	})
}

// wsGossipMember configures a member of a gossip cluster whose seed is the node a.
func wsGossipMember(f *nodetest.Fleet) func(*node.Config) {
	return func(c *node.Config) {
		c.Cluster.Enabled, c.Cluster.Provider, c.Cluster.SelfID = true, "gossip", c.NodeID
		c.Cluster.SelfAddr = "http://" + c.NodeID + ".test"
		c.Cluster.GossipAdvertise = f.Net.Machine(c.NodeID+".test").Addr().String() + ":7946"
		c.Cluster.Join = []string{f.Net.Machine("a.test").Addr().String() + ":7946"}
	}
}

func TestWebSocketWaitsForAnOwnerThatHasLeftTheGossip(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		member := wsGossipMember(f)
		entry, owner, s, session := f.Node("a", member), f.Node("b", member), fixture.NewWSStage(t, f), wsSessionOfB()
		time.Sleep(time.Minute)
		client, backend := s.Open(entry.URL(), "session_id="+session)
		backend.Event("e1")
		last := client.Expect("event e1")
		owner.Stop()
		time.Sleep(10 * time.Second)
		s.Rejected(entry.URL(), wsResume(session, last), 503, "may be restarting")
		owner.Start()
		time.Sleep(10 * time.Second)
		s.Open(entry.URL(), wsResume(session, last))
		owner.Stop()
		time.Sleep(4 * time.Minute)
		s.Rejected(entry.URL(), wsResume(session, last), 409, "replay_gap")
		s.Open(entry.URL(), "session_id="+session)
	})
}
