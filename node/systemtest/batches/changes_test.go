package batches_test

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestBatchListSaysThatAMemberIsDown(t *testing.T) {
	for _, provider := range []string{"static", "gossip"} {
		fixture.RunCluster(t, provider, 3, func(t *testing.T, r *fixture.Cluster) {
			r.Target.Answer(fixture.EchoAfter(0))
			c := r.KeyHolder()
			id := c.Start(1)
			c.Await(id)
			down := r.Nodes[2]
			down.Kill(nodetest.ProcessDeath)
			time.Sleep(time.Hour)
			for _, list := range []string{"GET /batches", "GET /files"} {
				c.Do(list, "").Want(t, 503, down.Name)
				c.Do(list+"?allow_incomplete=true", "").Want(t, 200, `"incomplete":"`)
			}
			r.BatchCaller("").Do("GET /batches", "").Want(t, 200, `"incomplete":"`)
			r.Node.MayFail = provider == "static" // it logs the peer's error
			c.Do("GET /batches/batch_aq"+strings.Repeat("0", 24), "").Want(t, 503, "no node that responds")
			down.Start()
			time.Sleep(time.Minute)
			c.Do("GET /batches", "").Want(t, 200, id)
		}, fixture.LocalBatches, fixture.WithoutCopies)
	}
}

func TestShutdownStartsNoLineAndAwaitsThoseInFlight(t *testing.T) {
	scene := func(t *testing.T, s *fixture.Stage, alone bool) {
		s.Node.KeepsWork = true
		s.Target.Answer(fixture.EchoAfter(16 * time.Second)) // more than a handoff gives other jobs
		c := s.KeyHolder()
		id := c.Start(12)
		time.Sleep(time.Second)
		if took := s.Node.Stop(); took > 17*time.Second {
			t.Errorf("the shutdown took %v", took)
		}
		if alone {
			s.WantTargetRequests(4)
		}
		s.Node.Start()
		time.Sleep(time.Minute)
		c.WantEchoes(id, 12)
		s.WantTargetRequests(12)
	}
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) { scene(t, s, true) }, fixture.LocalBatches, fixture.Takes(100, 4))
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) { scene(t, r.Stage, false) }, fixture.LocalBatches, fixture.Takes(100, 4))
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
	scene := func(t *testing.T, s *fixture.Stage) {
		added := s.Fleet.Target("added.test")
		s.Target.Answer(fixture.EchoAfter(time.Second))
		added.Answer(fixture.EchoAfter(time.Second))
		sent := func() int { return countPosts(s.Target) + countPosts(added) }
		change := func(route string) (more int) {
			s.LoadYAML(path, "routes: {"+route+", batches: local, max_concurrent: 2}}")
			time.Sleep(2 * time.Second)
			before := sent()
			time.Sleep(3 * time.Second)
			return sent() - before
		}
		change(`api: {url: "http://dead.test"`)
		c := s.KeyHolder()
		id := c.Start(80)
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
			s.BatchCaller("").Do("GET /batches/"+id, "").Want(t, 200, want)
		}
		change(`api: {url: "http://added.test"`)
		c.WantEchoes(id, 80)
		if sent() != 80 {
			t.Errorf("the targets got %d requests", sent())
		}
	}
	if err := os.WriteFile(filepath.Join(filepath.Dir(path), "key"), []byte("the-key-of-the-team"), 0o600); err != nil {
		t.Fatal(err)
	}
	withFile := func(c *node.Config) { c.ConfigPath = path }
	t.Run("pebble", func(t *testing.T) { fixture.Play(t, scene, withFile) })
	t.Run("sqlite", func(t *testing.T) { fixture.Play(t, scene, withFile, fixture.OnSQLite(t)) })
}

func TestRestartSendsNoLineToTheEarlierURL(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.Node.KeepsWork = true
		moved := r.Fleet.Target("moved.test")
		r.Target.Answer(fixture.EchoAfter(time.Second))
		moved.Answer(fixture.EchoAfter(time.Second))
		c := r.KeyHolder()
		id := c.Start(40)
		time.Sleep(1500 * time.Millisecond)
		r.Nodes[1].Stop()
		r.Node.Stop()
		before := len(r.Target.Requests())
		for _, n := range r.Nodes {
			n.Configure(func(c *node.Config) {
				c.Routes = map[string]node.Route{"api": {URL: "http://moved.test", LocalBatches: true}}
			})
			n.Start()
		}
		time.Sleep(time.Minute)
		if got := len(moved.Requests()); got != 40-before {
			t.Errorf("the new URL got %d of %d lines", got, 40-before)
		}
		c.WantEchoes(id, 40)
	}, fixture.LocalBatches, fixture.Takes(100, 4))
}

func TestReloadKeepsTheRoutesIfTheFileIsBlank(t *testing.T) {
	path := filepath.Join(t.TempDir(), "routes.yaml")
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.LoadYAML(path, `routes: {api: {url: "http://target.test", batches: local}}`)
		if err := os.WriteFile(path, []byte("\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := s.Node.ReloadFile(); err == nil || !strings.Contains(err.Error(), "is blank") {
			t.Errorf("the reload returned %v", err)
		}
		s.KeyHolder().Do("GET /batches", "").Want(t, 200, "")
		s.LoadYAML(path, "# no routes")
		s.KeyHolder().Do("GET /batches", "").Want(t, 404, "no route")
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestRevokingAUsersLastTokenCancelsTheBatch(t *testing.T) {
	const first, second, admin = "the-first-token-of-ada", "the-second-token-of-ada", "the-token-of-an-admin"
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(fixture.EchoAfter(time.Second))
		s.Node.KeepsWork = true
		id := s.BatchCaller("/via/api/v1", "X-Aqueduct-Token", first).Start(100)
		restartWith := func(tokens ...string) (sent int, status string) {
			s.Node.Stop()
			before := len(s.Target.Requests())
			s.Node.Configure(func(c *node.Config) { c.Auth.UserTokens = tokens })
			s.Node.Start()
			time.Sleep(3 * time.Second)
			return len(s.Target.Requests()) - before, s.BatchCaller("", "X-Aqueduct-Token", admin).Batch(id).Status
		}
		time.Sleep(time.Second)
		if sent, status := restartWith("ada=" + second); sent == 0 || status != batchwire.InProgress {
			t.Errorf("after a rotation the batch is %s, and has sent %d lines", status, sent)
		}
		if sent, status := restartWith(); sent > 0 || status != batchwire.Cancelled {
			t.Errorf("after the revocation the batch is %s, and has sent %d lines", status, sent)
		}
	}, fixture.LocalBatches, fixture.Takes(100, 2), func(c *node.Config) {
		c.Auth.UserTokens, c.Auth.AdminTokens = []string{"ada=" + first}, []string{admin}
	})
}

func TestRedriveOfALineNeedsOnlyTheClientsAPIKey(t *testing.T) {
	for name, apiKey := range map[string]string{"without an API key": "", "with one": "Bearer another"} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Answer(fixture.EchoAfter(0))
				c, operator := s.BatchCaller("/via/api/v1"), s.BatchCaller("")
				if apiKey != "" {
					c = s.KeyHolder()
				}
				id := c.Start(1)
				c.Await(id)
				list := fixture.OKJSON[struct{ Jobs []map[string]any }](t, operator.Do("GET /jobs?response_status=200", ""))
				redrive, changes := fmt.Sprintf("POST /jobs/%s/redrive", list.Jobs[0]["job_id"]), ""
				if apiKey != "" {
					operator.Do(redrive, "").Want(t, 409, "headers must have Authorization")
					changes = fmt.Sprintf(`{"headers": {"authorization": %q}}`, apiKey)
				}
				operator.Do(redrive, changes).Want(t, 201, "redrive_of")
				time.Sleep(time.Minute)
				s.WantTargetRequests(2)
				if sent := s.Target.Requests(); !bytes.Equal(sent[1].Body, sent[0].Body) || sent[1].Header.Get("Authorization") != apiKey {
					t.Errorf("the target got %+v", sent)
				}
				c.WantEchoes(id, 1)
			}, fixture.LocalBatches)
		})
	}
}
