package storage_test

import (
	"context"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

var (
	storesOfV090      = releasedStores{"testdata/released/v0.9.0/", time.Date(2027, time.January, 2, 3, 3, 8, 0, time.UTC)}
	teamStoresOfV090  = releasedStores{storesOfV090.prefix + "team-", storesOfV090.written}
	orderStoresOfV090 = releasedStores{storesOfV090.prefix + "order-", storesOfV090.written}
)

func TestBatchesOfV090OpenAndContinue(t *testing.T) { storesOfV090.open(t, checkReleasedBatches) }

func TestUsageOwnersAndPausesOfV090StillApply(t *testing.T) {
	teamStoresOfV090.open(t, checkReleasedTeam)
}

func TestOrderKeysAndRevocationsOfV090StillApply(t *testing.T) {
	orderStoresOfV090.open(t, checkReleasedOrder)
}

// openV090 is releasedStores.open for the archives with the given name. It adds their target.
func openV090(t *testing.T, name string, test func(*testing.T, *fixture.Stage)) {
	releasedStores{storesOfV090.prefix + name + "-", storesOfV090.written}.open(t, func(t *testing.T, s *fixture.Stage) {
		s.Target = s.Add(nodetest.NewServer(s.Net.MachineAt("target.test", "127.0.0.1"), "9000"))
		test(t, s)
	})
}

func TestStoreOfV090RunsItsJobsUnderItsNodeID(t *testing.T) {
	openV090(t, "member", func(t *testing.T, s *fixture.Stage) {
		s.Node.Start()
		time.Sleep(70 * time.Minute)
		wantDelayedJobSent(t, s)
	})
}

func TestStoreOfV090HoldsItsJobsUnderAnotherNodeID(t *testing.T) {
	for _, name := range []string{"member", "held"} {
		openV090(t, name, func(t *testing.T, s *fixture.Stage) {
			s.Node.Configure(func(c *node.Config) { c.NodeID, c.Cluster.SelfID = "clone", "clone" })
			s.Node.Start()
			time.Sleep(70 * time.Minute)
			if sent := s.Target.Requests(); len(sent) != 0 {
				t.Fatalf("the clone sent %+v", sent)
			}
			s.StartViaRequest("POST", "/cluster/held/adopt", "").Want(t, 200, `{"jobs":1}`)
			time.Sleep(time.Minute)
			wantDelayedJobSent(t, s)
		})
	}
}

func wantDelayedJobSent(t *testing.T, s *fixture.Stage) {
	t.Helper()
	if sent := s.Target.Requests(); len(sent) != 1 || sent[0].Path != "/delayed" || string(sent[0].Body) != "request" {
		t.Errorf("the target received %+v", sent)
	}
}

func TestDrainOfV090StillApplies(t *testing.T) {
	openV090(t, "drain", func(t *testing.T, s *fixture.Stage) {
		s.Node.Configure(func(c *node.Config) { fixture.ConfigureRegions(c, "ams", []string{"ams", "iad"}) })
		s.Node.Start()
		time.Sleep(time.Minute)
		s.StartViaRequest("GET", "/ready", "").Want(t, 503, "drain")
		if err := s.Node.Client().ResumeRegion(t.Context(), "ams"); err != nil {
			t.Fatal(err)
		}
		s.StartViaRequest("GET", "/ready", "").Want(t, 200, "ready")
	})
}

func TestSiteSessionOfV090IsReplayedOnlyToItsLogin(t *testing.T) {
	openV090(t, "site", func(t *testing.T, s *fixture.Stage) {
		l, err := s.Net.Machine("backend.test").Process().Listen(t.Context(), "tcp", ":80")
		if err != nil {
			t.Fatal(err)
		}
		backend := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if conn, err := websocket.Accept(w, r, nil); err == nil {
				<-conn.CloseRead(t.Context()).Done()
			}
		})}
		go backend.Serve(l)
		defer backend.Close()
		s.Node.Configure(func(c *node.Config) {
			c.Routes = map[string]node.Route{"chat": {URL: "http://backend.test", Listen: ":3000", Anonymous: true, Replay: true, LoginCookie: "login"}}
		})
		s.Node.Start()
		for login, want := range map[string][]string{"ada": {"first", "second"}, "bob": nil} {
			if got := replayNotes(t, s, login); !slices.Equal(got, want) {
				t.Errorf("%s got %q, want %q", login, got, want)
			}
		}
	})
}

func replayNotes(t *testing.T, s *fixture.Stage, login string) (messages []string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	conn, _, err := websocket.Dial(ctx, "http://one.test:3000/chat?room=1&aqueduct_session_id=notes", &websocket.DialOptions{
		HTTPClient: &http.Client{Transport: s.Transport("phone.test")}, Host: "chat.test", Subprotocols: []string{protocol.Subprotocol},
		HTTPHeader: http.Header{"Origin": {"https://chat.test"}, "Cookie": {"login=" + login}},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.CloseNow()
	for {
		_, data, err := conn.Read(ctx)
		if err != nil {
			t.Fatal(err)
		}
		switch e, _ := protocol.Parse(data); {
		case e.State == protocol.StateReplayComplete:
			return messages
		case e.Type == protocol.TypeEvent:
			text, _, _ := protocol.RawMessage(e.Payload)
			messages = append(messages, string(text))
		}
	}
}
