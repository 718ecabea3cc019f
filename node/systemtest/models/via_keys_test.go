package models_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// lastCall returns the path and the sorted headers of the target's last POST, with KEY for PlantedKey.
func lastCall(s *fixture.Stage) (text string) {
	for _, q := range s.Target.Requests() {
		if q.Method == http.MethodPost {
			q.Header.Del("User-Agent")
			q.Header.Del("Content-Length")
			text = strings.ReplaceAll(fmt.Sprint(q.Path, " ", q.Header), fixture.PlantedKey, "KEY")
		}
	}
	return text
}

func TestBackendKeyTakesThePlaceOfTheToken(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for _, tt := range []struct{ path, headers, want string }{
			{"/api/x", "Authorization|Bearer TOKEN|OpenAI-Organization|o|OpenAI-Project|p", "/x map[Authorization:[Bearer KEY]]"},
			{"/api/x", "X-Api-Key|TOKEN|Anthropic-Workspace-Id|w", "/x map[X-Api-Key:[KEY]]"},
			{"/alias/x", "Authorization|Token TOKEN", "/x map[Authorization:[Token KEY]]"},
			{"/api/x", "Authorization|TOKEN", "/x map[Authorization:[KEY]]"},
			{"/api/x", "X-Api-Key|TOKEN", "/x map[X-Api-Key:[KEY]]"},
			{"/api/x", "Api-Key|TOKEN|Authorization|Bearer none", "/x map[Api-Key:[KEY] Authorization:[Bearer KEY]]"},
			{"/api/x?key=name", "X-Goog-Api-Key|TOKEN", "/x?key=name map[X-Goog-Api-Key:[KEY]]"},
			{"/api/x?key=TOKEN&alt=sse", "X-Aqueduct-Key-Places|X-Echo", "/x?alt=sse&key=KEY map[]"},
			{"/api/x", "X-Aqueduct-Token|TOKEN|X-Api-Key|own", "/x map[X-Api-Key:[KEY]]"},
			{"/api/x", "X-Aqueduct-Token|TOKEN", "/x map[Authorization:[Bearer KEY]]"},
			{"/api/x", "X-Aqueduct-Token|TOKEN|Anthropic-Version|1", "/x map[Anthropic-Version:[1] X-Api-Key:[KEY]]"},
			{"/api/v1beta/x", "X-Aqueduct-Token|TOKEN", "/v1beta/x map[X-Goog-Api-Key:[KEY]]"},
			{"/api/x?api-version=1", "X-Aqueduct-Token|TOKEN", "/x?api-version=1 map[Api-Key:[KEY]]"},
		} {
			fill := func(text string) string { return strings.ReplaceAll(text, "TOKEN", fixture.AdasToken) }
			c := s.StartViaRequest("POST", "/via"+fill(tt.path), "question", strings.Split(fill(tt.headers), "|")...).Want(t, 200, "")
			if got := lastCall(s); got != tt.want {
				t.Errorf("%s with %s: the backend got %s, want %s", tt.path, tt.headers, got, tt.want)
			}
			s.As("ada", "GET", "/jobs/"+c.ID(), "").Want(t, 200, `"user_id":"ada"`)
		}
		s.StartVia().Want(t, 401, "the API key must be a token of this node")
		s.StartVia("Authorization", "Bearer "+fixture.PlantedKey).Want(t, 401, "the API key must be a token of this node")
		s.StartVia("X-Api-Key", fixture.AdasToken, "X-Aqueduct-User-ID", "bob").Want(t, 403, "the token's user")
		s.As("ada", "TRACE", "/via/api/x", "").Want(t, 400, "TRACE")
	}, fixture.KeyedRoute(), fixture.WithUserTokens)
}

func TestUserTokenIsTheAPIKeyOfARouteWithoutOne(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for name, value := range map[string]string{"Authorization": "Bearer " + fixture.AdasToken, "X-Api-Key": fixture.AdasToken} {
			c := s.StartVia(name, value).Want(t, 200, "")
			if got := lastCall(s); got != "/v1/chat map[]" {
				t.Errorf("with %s, the backend got %s", name, got)
			}
			s.As("ada", "GET", "/jobs/"+c.ID(), "").Want(t, 200, `"user_id":"ada"`)
		}
		s.StartVia().Want(t, 401, "")
		s.StartVia("X-Api-Key", "another").Want(t, 401, "")
		s.StartVia("X-Api-Key", fixture.AdasToken, "X-Aqueduct-User-ID", "bob").Want(t, 403, "the token's user")
	}, fixture.Route(0), fixture.WithUserTokens)
}

func TestBackendNamesTheHeaderOfItsKey(t *testing.T) {
	for header, want := range map[string]string{"xi-api-key": "Xi-Api-Key:[KEY]", "authorization": "Authorization:[Bearer KEY]"} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			for _, used := range []string{"X-Api-Key", header} {
				s.StartVia(used, fixture.AdasToken).Want(t, 200, "")
				if got := lastCall(s); got != "/chat map["+want+"]" {
					t.Errorf("with %s, the backend got %s", used, got)
				}
			}
		}, fixture.KeyedRoute(func(b *node.Backend) { b.APIKeyHeader = header }), fixture.WithUserTokens)
	}
}

func TestBackendWithoutAKeyGetsNoToken(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.StartVia("Authorization", "Bearer "+fixture.AdasToken).Want(t, 200, "")
		if got := lastCall(s); got != "/chat map[]" {
			t.Errorf("the backend got %s", got)
		}
	}, fixture.WithUserTokens, func(c *node.Config) {
		backends := []node.Backend{{URL: "http://target.test"}, {URL: "http://receiver.test", APIKey: fixture.PlantedKey, SpillAfter: time.Minute}}
		c.Routes = map[string]node.Route{"api": {Backends: backends}}
	})
}

func TestJobGetsNoBackendKey(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Submit(func(sub *client.Submission) {
			sub.URL, sub.PoolID, sub.Headers = "", "api", map[string]string{"X-Aqueduct-Key-Places": "Authorization"}
		})
		s.Node.WaitIdle()
		if got := lastCall(s); got == "" || strings.Contains(got, "KEY") {
			t.Errorf("the backend got %q", got)
		}
	}, fixture.KeyedRoute())
}

func TestUsersOfARouteWithKeysKeepTheirOwnResponses(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Answer(func(q nodetest.Request) nodetest.Reply {
			return nodetest.Text(q.Header.Get("For")).Late(10 * time.Second)
		})
		id := r.StartVia("X-Api-Key", fixture.AdasToken, "Idempotency-Key", "k", "For", "ada").Want(t, 200, "ada").ID()
		for _, r.Node = range r.Nodes {
			r.StartVia("X-Api-Key", fixture.AdasToken, "Idempotency-Key", "k", "Cookie", "new=1").Want(t, 200, "ada")
			r.StartVia("X-Api-Key", fixture.BobsToken, "Idempotency-Key", "k", "For", "bob").Want(t, 200, "bob")
			r.StartViaRequest("GET", "/jobs/"+id+"/response", "", "X-Api-Key", fixture.AdasToken).Want(t, 200, "ada")
			r.StartViaRequest("GET", "/jobs/"+id+"/response", "", "Authorization", "Bearer "+fixture.AdasToken).Want(t, 200, "ada")
			r.StartViaRequest("GET", "/jobs/"+id+"/response", "", "X-Api-Key", fixture.BobsToken).Want(t, 404, "")

			r.Abandon("X-Api-Key", fixture.AdasToken, "For", "first try")
			r.RetryVia("X-Api-Key", fixture.BobsToken, "For", "bob").Want(t, 200, "bob")
			r.RetryVia("X-Api-Key", fixture.AdasToken, "For", "second try").Want(t, 200, "first try")
		}
	}, fixture.KeyedRoute(), fixture.WithUserTokens)
}

func TestAsyncCallGetsTheKeyAfterARestartOrAHandoff(t *testing.T) {
	for _, size := range []int{1, 2} {
		fixture.RunCluster(t, "static", size, func(t *testing.T, r *fixture.Cluster) {
			r.Target.Reply(nodetest.Status(429).With("Retry-After", "60"))
			c := r.StartVia("X-Api-Key", fixture.AdasToken, "Prefer", "respond-async").Want(t, 202, "")
			time.Sleep(time.Second)
			r.Target.Reply(nodetest.Text("done"))
			owner := r.Nodes[0]
			if r.Node = r.Nodes[size-1]; c.Header.Get("X-Aquifer-Cluster-Owner") == r.Node.Name {
				owner, r.Node = r.Node, owner
			}
			owner.KeepsWork = true
			if owner.Stop(); size == 1 {
				owner.Start()
			}
			time.Sleep(2 * time.Minute)
			r.StartViaRequest("GET", "/jobs/"+c.ID()+"/response", "", "X-Api-Key", fixture.AdasToken).Want(t, 200, "done")
			if got := lastCall(r.Stage); got != "/chat map[X-Api-Key:[KEY]]" {
				t.Errorf("the backend got %s", got)
			}
		}, fixture.KeyedRoute(), fixture.WithUserTokens)
	}
}

func TestUsersShareTheQuotaOfAKeyFairly(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(time.Second))
		var calls []*fixture.ViaCall
		for range 10 {
			calls = append(calls, s.StartVia("Authorization", "Bearer "+fixture.AdasToken, "X-Session-Id", fmt.Sprint(len(calls))))
		}
		bob := s.StartVia("X-Api-Key", fixture.BobsToken, "OpenAI-Project", "p").Want(t, 200, "done")
		for _, c := range calls {
			c.Want(t, 200, "done")
		}
		if bob.Took > 4*time.Second {
			t.Errorf("Bob has waited %v behind Ada's calls", bob.Took)
		}
		if rows := s.StartViaRequest("GET", "/routes", "", "X-Aqueduct-Token", fixture.APIToken).Want(t, 200, "").Body; strings.Count(rows, `"model":"/chat"`) != 1 {
			t.Errorf("the calls do not share one row: %s", rows)
		}
	}, fixture.KeyedRoute(func(b *node.Backend) { b.MaxConcurrent = 1 }), fixture.WithUserTokens, func(c *node.Config) { c.Auth.AdminTokens = []string{fixture.APIToken} })
}

func TestReloadReadsKeyFiles(t *testing.T) {
	dir := t.TempDir()
	path, keyFile := filepath.Join(dir, "routes.yaml"), filepath.Join(dir, "key")
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.FromLoopback()
		for _, step := range []struct{ saved, want string }{{"first\n", "first"}, {"second\n", "second"}, {"", "second"}, {"third", "third"}} {
			if err := os.WriteFile(keyFile, []byte(step.saved), 0o600); err != nil {
				t.Fatal(err)
			}
			if step.want == "first" {
				s.LoadYAML(path, "routes: {api: {backends: [{url: 'http://target.test', api_key_file: key}]}}")
			} else if err := s.Node.ReloadFile(); (err != nil) != (step.saved == "") {
				t.Errorf("%q: got %v", step.saved, err)
			}
			s.StartVia("X-Api-Key", "any").Want(t, 200, "")
			if got := lastCall(s); got != "/chat map[X-Api-Key:["+step.want+"]]" {
				t.Errorf("%q: the backend got %s", step.saved, got)
			}
		}
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestRedrivenCallGetsTheKey(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.FromLoopback()
		s.Target.Reply(nodetest.Hang())
		s.Abandon("X-Api-Key", "any")
		time.Sleep(2 * time.Minute)
		s.Target.Reply(nodetest.Text("done"))
		s.WantRedrive(s.JobIDs()[0], 201, "")
		s.Node.WaitIdle()
		s.WantJobs("failed cancelled, completed")
		if got := lastCall(s); got != "/chat map[X-Api-Key:[KEY]]" {
			t.Errorf("the backend got %s", got)
		}
	}, fixture.KeyedRoute())
}

func TestUploadURLStandsInForTheToken(t *testing.T) {
	const command, upload = "X-Goog-Upload-Command", "upload, finalize"
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		start := func(link string) string {
			s.Target.Reply(nodetest.Status(200).With("X-Goog-Upload-Url", link))
			c := s.StartViaRequest("POST", "/via/api/upload/v1beta/files", "{}", "X-Goog-Api-Key", fixture.AdasToken, command, "start")
			return c.Want(t, 200, "").Header.Get("X-Goog-Upload-Url")
		}
		if link := "http://other.test/files?upload_id=one"; start(link) != link {
			t.Error("the node has signed a URL that leaves the route")
		}
		link := start("/upload/v1beta/files?upload_id=one")
		s.Node.Stop()
		s.Node.Start()
		c := s.StartViaRequest("POST", link, "bytes", command, upload, "X-Http-Method-Override", "GET").Want(t, 200, "")
		if got := lastCall(s); got != "/upload/v1beta/files?upload_id=one map[X-Goog-Api-Key:[KEY] X-Goog-Upload-Command:[upload, finalize]]" {
			t.Errorf("the backend got %s", got)
		}
		s.As("ada", "GET", "/jobs/"+c.ID(), "").Want(t, 200, `"user_id":"ada"`)

		for old, changed := range map[string]string{"=one": "=two", "/files": "/x", "/api/": "/alias/", ".": ".1", "signature=": "signature=0"} {
			s.StartViaRequest("POST", strings.Replace(link, old, changed, 1), "bytes", command, upload).Want(t, 401, "upload URL")
		}
		s.StartViaRequest("GET", link, "", command, upload).Want(t, 401, "upload URL")
		s.StartViaRequest("POST", link, "{}", command, "start").Want(t, 401, "upload URL")
		s.StartViaRequest("POST", link, "bytes").Want(t, 401, "upload URL")
		s.Node.Stop()
		time.Sleep(24 * time.Hour)
		s.Node.Start()
		s.StartViaRequest("POST", link, "bytes", command, upload).Want(t, 401, "upload URL")
		s.StartViaRequest("POST", link, "bytes", command, upload, "X-Goog-Api-Key", fixture.AdasToken).Want(t, 200, "")
	}, fixture.KeyedRoute(), fixture.WithUserTokens)
}
