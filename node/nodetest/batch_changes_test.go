package nodetest_test

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/batchwire"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestBatchListSaysThatAMemberIsDown(t *testing.T) {
	for _, provider := range []string{"static", "gossip"} {
		runCluster(t, provider, 3, func(t *testing.T, r *testCluster) {
			r.target.Answer(echoAfter(0))
			c := r.keyHolder()
			id := c.start(1)
			c.await(id)
			down := r.nodes[2]
			down.Kill(nodetest.ProcessDeath)
			time.Sleep(time.Hour)
			for _, list := range []string{"GET /batches", "GET /files"} {
				c.do(list, "").want(t, 503, down.Name)
				c.do(list+"?allow_incomplete=true", "").want(t, 200, `"incomplete":"`)
			}
			r.batchCaller("").do("GET /batches", "").want(t, 200, `"incomplete":"`)
			r.node.MayFail = provider == "static" // it logs the peer's error
			c.do("GET /batches/batch_aq"+strings.Repeat("0", 24), "").want(t, 503, "no node that responds")
			down.Start()
			time.Sleep(time.Minute)
			c.do("GET /batches", "").want(t, 200, id)
		}, localBatches)
	}
}

func TestShutdownStartsNoLineAndAwaitsThoseInFlight(t *testing.T) {
	scene := func(t *testing.T, s *stage, alone bool) {
		s.node.KeepsWork = true
		s.target.Answer(echoAfter(16 * time.Second)) // more than a handoff gives other jobs
		c := s.keyHolder()
		id := c.start(12)
		time.Sleep(time.Second)
		if took := s.node.Stop(); took > 17*time.Second {
			t.Errorf("the shutdown took %v", took)
		}
		if alone {
			s.wantTargetRequests(4)
		}
		s.node.Start()
		time.Sleep(time.Minute)
		c.wantEchoes(id, 12)
		s.wantTargetRequests(12)
	}
	play(t, func(t *testing.T, s *stage) { scene(t, s, true) }, localBatches, takes(100, 4))
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) { scene(t, r.stage, false) }, localBatches, takes(100, 4))
}

// countPosts leaves out the node's own requests for a backend's models and metrics.
func countPosts(s *nodetest.Server) (n int) {
	for _, q := range s.Requests() {
		if q.Method == http.MethodPost {
			n++
		}
	}
	return n
}

func TestWaitingLinesFollowTheirRoute(t *testing.T) {
	path := filepath.Join(t.TempDir(), "routes.yaml")
	scene := func(t *testing.T, s *stage) {
		added := s.Target("added.test")
		s.target.Answer(echoAfter(time.Second))
		added.Answer(echoAfter(time.Second))
		sent := func() int { return countPosts(s.target) + countPosts(added) }
		change := func(route string) (more int) {
			s.loadYAML(path, "routes: {"+route+", batches: local, max_concurrent: 2}}")
			time.Sleep(2 * time.Second)
			before := sent()
			time.Sleep(3 * time.Second)
			return sent() - before
		}
		change(`api: {url: "http://dead.test"`)
		c := s.keyHolder()
		id := c.start(80)
		time.Sleep(time.Minute)
		if change(`api: {url: "http://target.test"`) == 0 {
			t.Error("the corrected URL got no line")
		}
		if change(`api: {urls: ["http://target.test", "http://added.test"]`); countPosts(added) == 0 {
			t.Error("the added server got no line")
		}
		for route, want := range map[string]string{
			`other: {url: "http://target.test"`: "no longer exists", `api: {backends: [{url: "http://target.test", api_key_file: key}]`: "now has API keys",
		} {
			if more := change(route); more > 0 {
				t.Errorf("%s: %d lines were sent", route, more)
			}
			s.batchCaller("").do("GET /batches/"+id, "").want(t, 200, want)
		}
		change(`api: {url: "http://added.test"`)
		c.wantEchoes(id, 80)
		if sent() != 80 {
			t.Errorf("the targets got %d requests", sent())
		}
	}
	if err := os.WriteFile(filepath.Join(filepath.Dir(path), "key"), []byte("the-key-of-the-team"), 0o600); err != nil {
		t.Fatal(err)
	}
	withFile := func(c *node.Config) { c.ConfigPath = path }
	t.Run("pebble", func(t *testing.T) { play(t, scene, withFile) })
	t.Run("sqlite", func(t *testing.T) { play(t, scene, withFile, onSQLite(t)) })
}

func TestRestartSendsNoLineToTheEarlierURL(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		r.node.KeepsWork = true
		moved := r.Target("moved.test")
		r.target.Answer(echoAfter(time.Second))
		moved.Answer(echoAfter(time.Second))
		c := r.keyHolder()
		id := c.start(40)
		time.Sleep(1500 * time.Millisecond)
		r.nodes[1].Stop()
		r.node.Stop()
		before := len(r.target.Requests())
		for _, n := range r.nodes {
			n.Configure(func(c *node.Config) {
				c.Routes = map[string]node.Route{"api": {URL: "http://moved.test", LocalBatches: true}}
			})
			n.Start()
		}
		time.Sleep(time.Minute)
		if got := len(moved.Requests()); got != 40-before {
			t.Errorf("the new URL got %d of %d lines", got, 40-before)
		}
		c.wantEchoes(id, 40)
	}, localBatches, takes(100, 4))
}

func TestReloadKeepsTheRoutesIfTheFileIsBlank(t *testing.T) {
	path := filepath.Join(t.TempDir(), "routes.yaml")
	play(t, func(t *testing.T, s *stage) {
		s.loadYAML(path, `routes: {api: {url: "http://target.test", batches: local}}`)
		if err := os.WriteFile(path, []byte("\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := s.node.ReloadFile(); err == nil || !strings.Contains(err.Error(), "is blank") {
			t.Errorf("the reload returned %v", err)
		}
		s.keyHolder().do("GET /batches", "").want(t, 200, "")
		s.loadYAML(path, "# no routes")
		s.keyHolder().do("GET /batches", "").want(t, 404, "no route")
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestRevokingAUsersLastTokenCancelsTheBatch(t *testing.T) {
	const first, second, admin = "the-first-token-of-ada", "the-second-token-of-ada", "the-token-of-an-admin"
	play(t, func(t *testing.T, s *stage) {
		s.target.Answer(echoAfter(time.Second))
		s.node.KeepsWork = true
		id := s.batchCaller("/via/api/v1", "X-Aqueduct-Token", first).start(100)
		restartWith := func(tokens ...string) (sent int, status string) {
			s.node.Stop()
			before := len(s.target.Requests())
			s.node.Configure(func(c *node.Config) { c.Auth.UserTokens = tokens })
			s.node.Start()
			time.Sleep(3 * time.Second)
			return len(s.target.Requests()) - before, s.batchCaller("", "X-Aqueduct-Token", admin).batch(id).Status
		}
		time.Sleep(time.Second)
		if sent, status := restartWith("ada=" + second); sent == 0 || status != batchwire.InProgress {
			t.Errorf("after a rotation the batch is %s, and has sent %d lines", status, sent)
		}
		if sent, status := restartWith(); sent > 0 || status != batchwire.Cancelled {
			t.Errorf("after the revocation the batch is %s, and has sent %d lines", status, sent)
		}
	}, localBatches, takes(100, 2), func(c *node.Config) {
		c.Auth.UserTokens, c.Auth.AdminTokens = []string{"ada=" + first}, []string{admin}
	})
}

func TestRedriveOfALineNeedsOnlyTheClientsAPIKey(t *testing.T) {
	for name, apiKey := range map[string]string{"without an API key": "", "with one": "Bearer another"} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, s *stage) {
				s.target.Answer(echoAfter(0))
				c, operator := s.batchCaller("/via/api/v1"), s.batchCaller("")
				if apiKey != "" {
					c = s.keyHolder()
				}
				id := c.start(1)
				c.await(id)
				list := okJSON[struct{ Jobs []map[string]any }](t, operator.do("GET /jobs?response_status=200", ""))
				redrive, changes := fmt.Sprintf("POST /jobs/%s/redrive", list.Jobs[0]["job_id"]), ""
				if apiKey != "" {
					operator.do(redrive, "").want(t, 409, "headers must have Authorization")
					changes = fmt.Sprintf(`{"headers": {"authorization": %q}}`, apiKey)
				}
				operator.do(redrive, changes).want(t, 201, "redrive_of")
				time.Sleep(time.Minute)
				s.wantTargetRequests(2)
				if sent := s.target.Requests(); !bytes.Equal(sent[1].Body, sent[0].Body) || sent[1].Header.Get("Authorization") != apiKey {
					t.Errorf("the target got %+v", sent)
				}
				c.wantEchoes(id, 1)
			}, localBatches)
		})
	}
}
