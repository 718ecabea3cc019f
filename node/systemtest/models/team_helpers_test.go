package models_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	ws "github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/a2a"
	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/mcp"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// teamStage has the route "api" with users and isolate_users. Its keyless backend is gpu.test, which alias.test also leads to.
type teamStage struct {
	*fixture.Stage
	tokenFile string
	executed  atomic.Int64 // the requests, messages and durable sessions that the backend has got
}

func newTeamStage(t *testing.T) *teamStage {
	s := &teamStage{tokenFile: filepath.Join(t.TempDir(), "users")}
	s.setUsers(t, "ada", "bob")
	return s
}

func (s *teamStage) setUsers(t *testing.T, users ...string) {
	var lines string
	for _, user := range users {
		lines += user + "=token-of-" + user + "\n"
	}
	if err := os.WriteFile(s.tokenFile, []byte(lines), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (s *teamStage) configure(c *node.Config) {
	c.Auth = node.AuthConfig{UserTokensFile: s.tokenFile, APITokens: []string{"token-of-app"}, AdminTokens: []string{"token-of-admin"}}
	c.FollowRedirects = 1
	c.Routes = map[string]node.Route{"api": {
		URLs: "http://gpu.test", MaxConcurrent: 4, Listen: ":3000", LocalBatches: true, IsolateUsers: new(true),
		Users: map[string]node.UserLimits{"bob": {TokensPerDay: new(int64(1000))}},
	}}
}

func (s *teamStage) startBackend() {
	machine := s.Net.MachineAt("gpu.test", "10.0.0.7")
	s.Net.Point("alias.test", machine)
	l, err := machine.Process().Listen(s.T.Context(), "tcp", ":80")
	if err != nil {
		s.T.Fatal(err)
	}
	server := &http.Server{Handler: s}
	go server.Serve(l)
	context.AfterFunc(s.T.Context(), func() { server.Close() })
}

// ServeHTTP is the backend. Each response takes all of Bob's tokens.
func (s *teamStage) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	respond := func() string {
		return fmt.Sprintf(`{"id":"resp_%d","output":[{}],"usage":{"input_tokens":400,"output_tokens":600}}`, s.executed.Add(1))
	}
	switch {
	case r.URL.Path != "/v1/responses":
		http.NotFound(w, r)
	case r.Header.Get("Upgrade") == "", r.Header.Get("X-Aqueduct-Session-Id") != "":
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, respond())
	default:
		conn, err := ws.Accept(w, r, &ws.AcceptOptions{CompressionMode: ws.CompressionContextTakeover, CompressionThreshold: 1})
		if err != nil {
			return
		}
		defer conn.CloseNow()
		for {
			if _, _, err := conn.Read(s.T.Context()); err != nil {
				return
			}
			conn.Write(s.T.Context(), ws.MessageText, []byte(`{"type":"response.completed","response":`+respond()+`}`))
		}
	}
}

func playTeam(t *testing.T, scene func(t *testing.T, s *teamStage), edit ...func(*node.Config)) {
	s := newTeamStage(t)
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		s.Stage = &fixture.Stage{Fleet: f, T: t, Target: f.Target("target.test"), Node: f.NewNode("node.test", append([]func(*node.Config){s.configure}, edit...)...)}
		s.startBackend()
		s.Node.Adapters = func() []adapter.Adapter { return []adapter.Adapter{mcp.HTTP(), a2a.New(a2a.Config{})} }
		s.Node.KeepsWork = true
		s.Node.Start()
		scene(t, s)
	})
}

func playTeamCluster(t *testing.T, scene func(t *testing.T, s *teamStage, nodes []*nodetest.Node), edit ...func(*node.Config)) {
	s := newTeamStage(t)
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		s.Stage = r.Stage
		s.startBackend()
		time.Sleep(10 * time.Second) // until the nodes have counted each other
		scene(t, s, r.Nodes)
	}, append([]func(*node.Config){s.configure}, edit...)...)
}

// send posts JSON in the background. address follows the node's host.
func (s *teamStage) send(user, address, body string, headers ...string) *fixture.ViaCall {
	return s.StartViaRequest("POST", address, body, append(headers, "X-Aqueduct-Token", "token-of-"+user,
		"Content-Type", "application/json", "Accept", "application/json, text/event-stream")...)
}

func (s *teamStage) operate(path string) {
	s.T.Helper()
	s.As("admin", "POST", path, "").Want(s.T, http.StatusOK, "")
}

// dial returns the socket of a user, or nil and the status of a rejection.
func (s *teamStage) dial(user, path string, edit ...func(*ws.DialOptions)) (*ws.Conn, int) {
	o := &ws.DialOptions{
		HTTPClient: &http.Client{Transport: s.Transport("caller.test")}, CompressionMode: ws.CompressionContextTakeover,
		HTTPHeader: http.Header{"X-Aqueduct-Token": {"token-of-" + user}},
	}
	for _, e := range edit {
		e(o)
	}
	conn, resp, err := ws.Dial(s.T.Context(), s.Node.URL()+path, o)
	if err != nil {
		return nil, cmp.Or(resp, new(http.Response)).StatusCode
	}
	context.AfterFunc(s.T.Context(), func() { conn.CloseNow() })
	return conn, resp.StatusCode
}

// job returns a job of Bob with a new idempotency key. destination has its further members.
func (s *teamStage) job(destination, body string) string {
	s.Keys++
	return fmt.Sprintf(`{"user_id":"bob","idempotent_key":"%d","method":"POST","body":%q,%s}`, s.Keys, body, destination)
}
