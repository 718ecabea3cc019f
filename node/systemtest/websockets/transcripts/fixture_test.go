// Package transcripts_test tests Pebble transcripts that move between nodes and regions.
package transcripts_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

var subprotocols = []string{"aqueduct.v1"}

type message struct {
	Type     string `json:"type"`
	ID       string `json:"message_id"`
	CausedBy string `json:"caused_by,omitempty"`
	Cursor   string `json:"stream_id,omitempty"`
	Reason   string `json:"reason,omitempty"`
	Payload  int    `json:"payload"`
}

type world struct {
	*nodetest.Fleet
	t      *testing.T
	client *http.Client
	edits  []func(*node.Config) // of every member
}

func run(t *testing.T, play func(t *testing.T, w *world)) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		l, err := f.Net.Machine("chat.test").Process().Listen(t.Context(), "tcp", ":80")
		if err != nil {
			t.Fatal(err)
		}
		backend := &http.Server{Handler: http.HandlerFunc(echo)}
		go backend.Serve(l)
		defer backend.Close()
		play(t, &world{Fleet: f, t: t, client: &http.Client{Transport: f.Transport("client.test")}})
	})
}

// echo responds to each command with an event of the same ID. It is unavailable for the token "unchecked".
func echo(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Authorization") == "unchecked" {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	c, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: subprotocols})
	if err != nil {
		return
	}
	defer c.CloseNow()
	for m := (message{}); wsjson.Read(r.Context(), c, &m) == nil; {
		wsjson.Write(r.Context(), c, message{Type: "event", ID: m.ID, CausedBy: m.ID})
	}
}

// eachProvider plays a scene in a cluster of the nodes a, b and c.
func eachProvider(t *testing.T, play func(*testing.T, *world, []*nodetest.Node), edits ...func(*node.Config)) {
	for _, provider := range []string{"static", "gossip"} {
		t.Run(provider, func(t *testing.T) {
			run(t, func(t *testing.T, w *world) {
				w.edits = edits
				play(t, w, w.cluster(provider, "", "a", "b", "c"))
			})
		})
	}
}

// cluster starts nodes. Other regions know only the one that has its region's name.
func (w *world) cluster(provider, region string, names ...string) (nodes []*nodetest.Node) {
	for _, name := range names {
		nodes = append(nodes, w.Node(name, w.member(provider, names), func(c *node.Config) {
			if region != "" {
				c.Regions.Self, c.Regions.Static = region, []string{"ams=http://ams.test", "iad=http://iad.test"}
			}
		}))
	}
	time.Sleep(10 * time.Second)
	return nodes
}

func (w *world) member(provider string, names []string) func(*node.Config) {
	gossipAt := func(name string) string { return w.Net.Machine(name+".test").Addr().String() + ":7946" }
	return func(c *node.Config) {
		c.Cluster.PeerSecret = []string{"a secret of all the nodes"}
		for _, edit := range w.edits {
			edit(c)
		}
		if len(names) == 1 {
			return
		}
		c.Cluster.Enabled, c.Cluster.Provider, c.Cluster.SelfAddr = true, provider, "http://"+c.NodeID+".test"
		for _, name := range names {
			if provider == "gossip" {
				c.Cluster.GossipAdvertise, c.Cluster.Join = gossipAt(c.NodeID), append(c.Cluster.Join, gossipAt(name))
			} else {
				c.Cluster.Members = append(c.Cluster.Members, name+"=http://"+name+".test")
			}
		}
	}
}

// chat is a session whose client always misses the last event, and resends the last command.
type chat struct {
	*world
	id, cursor string
	token      string
	commands   int
}

// chatOf returns a new session that ranks the given nodes in this order.
func (w *world) chatOf(name string, ranking ...string) *chat {
	var members []cluster.Member
	for _, id := range ranking {
		members = append(members, cluster.Member{ID: id, State: cluster.Active})
	}
	for i := 0; ; i++ {
		id := name + strconv.Itoa(i)
		if slices.EqualFunc(cluster.Rank(members, id), ranking, func(m cluster.Member, want string) bool { return m.ID == want }) {
			return &chat{world: w, id: id, cursor: "0-0"}
		}
	}
}

func (c *chat) dial(n *nodetest.Node, wantStatus int) *websocket.Conn {
	c.t.Helper()
	header := http.Header{"X-Aqueduct-Upstream-Url": {"ws://chat.test/"}, "Authorization": {c.token}}
	url := fmt.Sprintf("%s/websocket?session_id=%s&after=%s", n.URL(), c.id, c.cursor)
	conn, resp, err := websocket.Dial(c.t.Context(), url, &websocket.DialOptions{HTTPClient: c.client, Subprotocols: subprotocols, HTTPHeader: header})
	if resp == nil || resp.StatusCode != wantStatus {
		c.t.Fatalf("%s at %s: got %v, want status %d", c.id, n.Name, err, wantStatus)
	}
	return conn
}

// talk resumes the session at each node in turn. It expects the missed event once, and then those of two new commands.
func (c *chat) talk(nodes ...*nodetest.Node) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	for _, n := range nodes {
		conn, first := c.dial(n, http.StatusSwitchingProtocols), max(c.commands, 1)
		time.Sleep(time.Second) // until the backend is connected, so that no other socket forwards the commands
		c.commands += 2
		for i := first; i <= c.commands; i++ {
			wsjson.Write(ctx, conn, message{Type: "command", ID: strconv.Itoa(i)})
		}
		for want := first; want <= c.commands; want++ {
			if cursor := c.expect(ctx, conn, strconv.Itoa(want)); want < c.commands {
				c.cursor = cursor
			}
		}
		conn.Close(websocket.StatusGoingAway, "")
		time.Sleep(100 * time.Millisecond)
	}
}

func (c *chat) expect(ctx context.Context, conn *websocket.Conn, id string) (cursor string) {
	c.t.Helper()
	for {
		var m message
		err := wsjson.Read(ctx, conn, &m)
		if m.Type == "event" && m.ID == id {
			return m.Cursor
		}
		if m.Type != "status" && m.Type != "command_recorded" {
			conn.CloseNow()
			c.t.Fatalf("%s: got %+v and %v, want the event %s", c.id, m, err, id)
		}
	}
}

// recordedBy checks which node records the session.
func (c *chat) recordedBy(want, entry *nodetest.Node) {
	c.t.Helper()
	before := want.Gauge("aquifer_websocket_messages_total")
	if c.talk(entry); want.Gauge("aquifer_websocket_messages_total") == before {
		c.t.Errorf("%s is not recorded by %s", c.id, want.Name)
	}
}
