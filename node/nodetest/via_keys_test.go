package nodetest_test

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
)

const plantedKey, adasToken, bobsToken = "sk-PLANTED-0123456789", "token-of-ada", "token-of-bob"

// keyedRoute adds the route "api", whose only backend is the stage's target with plantedKey.
func keyedRoute(edit ...func(*node.Backend)) func(*node.Config) {
	b := node.Backend{URL: "http://target.test", APIKey: plantedKey, Models: map[string]string{"m": "m"}}
	for _, e := range edit {
		e(&b)
	}
	return func(c *node.Config) {
		c.Routes = map[string]node.Route{"api": {Backends: &[]node.Backend{b}, ResumeFor: time.Minute}, "alias": {Pool: "api"}}
	}
}

// lastCall returns the path and the sorted headers of the target's last POST, with KEY for plantedKey.
func (s *stage) lastCall() (text string) {
	for _, q := range s.target.Requests() {
		if q.Method == http.MethodPost {
			q.Header.Del("User-Agent")
			q.Header.Del("Content-Length")
			text = strings.ReplaceAll(fmt.Sprint(q.Path, " ", q.Header), plantedKey, "KEY")
		}
	}
	return text
}

func TestBackendKeyTakesThePlaceOfTheToken(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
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
			fill := func(text string) string { return strings.ReplaceAll(text, "TOKEN", adasToken) }
			c := s.startViaRequest("POST", "/via"+fill(tt.path), "question", strings.Split(fill(tt.headers), "|")...).want(t, 200, "")
			if got := s.lastCall(); got != tt.want {
				t.Errorf("%s with %s: the backend got %s, want %s", tt.path, tt.headers, got, tt.want)
			}
			s.as("ada", "GET", "/jobs/"+c.id(), "").want(t, 200, `"user_id":"ada"`)
		}
		s.startVia().want(t, 401, "the API key must be a token of this node")
		s.startVia("Authorization", "Bearer "+plantedKey).want(t, 401, "the API key must be a token of this node")
		s.startVia("X-Api-Key", adasToken, "X-Aqueduct-User-ID", "bob").want(t, 403, "the token's user")
		s.as("ada", "TRACE", "/via/api/x", "").want(t, 400, "TRACE")
	}, keyedRoute(), withUserTokens)
}

func TestUserTokenIsTheAPIKeyOfARouteWithoutOne(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		for name, value := range map[string]string{"Authorization": "Bearer " + adasToken, "X-Api-Key": adasToken} {
			c := s.startVia(name, value).want(t, 200, "")
			if got := s.lastCall(); got != "/v1/chat map[]" {
				t.Errorf("with %s, the backend got %s", name, got)
			}
			s.as("ada", "GET", "/jobs/"+c.id(), "").want(t, 200, `"user_id":"ada"`)
		}
		s.startVia().want(t, 401, "")
		s.startVia("X-Api-Key", "another").want(t, 401, "")
		s.startVia("X-Api-Key", adasToken, "X-Aqueduct-User-ID", "bob").want(t, 403, "the token's user")
	}, route(0), withUserTokens)
}

func TestBackendNamesTheHeaderOfItsKey(t *testing.T) {
	for header, want := range map[string]string{"xi-api-key": "Xi-Api-Key:[KEY]", "authorization": "Authorization:[Bearer KEY]"} {
		play(t, func(t *testing.T, s *stage) {
			for _, used := range []string{"X-Api-Key", header} {
				s.startVia(used, adasToken).want(t, 200, "")
				if got := s.lastCall(); got != "/chat map["+want+"]" {
					t.Errorf("with %s, the backend got %s", used, got)
				}
			}
		}, keyedRoute(func(b *node.Backend) { b.APIKeyHeader = header }), withUserTokens)
	}
}

func TestBackendWithoutAKeyGetsNoToken(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.startVia("Authorization", "Bearer "+adasToken).want(t, 200, "")
		if got := s.lastCall(); got != "/chat map[]" {
			t.Errorf("the backend got %s", got)
		}
	}, withUserTokens, func(c *node.Config) {
		backends := []node.Backend{{URL: "http://target.test"}, {URL: "http://receiver.test", APIKey: plantedKey, SpillAfter: time.Minute}}
		c.Routes = map[string]node.Route{"api": {Backends: &backends}}
	})
}

func TestJobGetsNoBackendKey(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.submit(func(sub *client.Submission) {
			sub.URL, sub.PoolID, sub.Headers = "", "api", map[string]string{"X-Aqueduct-Key-Places": "Authorization"}
		})
		s.node.WaitIdle()
		if got := s.lastCall(); got == "" || strings.Contains(got, "KEY") {
			t.Errorf("the backend got %q", got)
		}
	}, keyedRoute())
}

func TestUsersOfARouteWithKeysKeepTheirOwnResponses(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		r.target.Answer(func(q nodetest.Request) nodetest.Reply {
			return nodetest.Text(q.Header.Get("For")).Late(10 * time.Second)
		})
		id := r.startVia("X-Api-Key", adasToken, "Idempotency-Key", "k", "For", "ada").want(t, 200, "ada").id()
		for _, r.node = range r.nodes {
			r.startVia("X-Api-Key", adasToken, "Idempotency-Key", "k", "Cookie", "new=1").want(t, 200, "ada")
			r.startVia("X-Api-Key", bobsToken, "Idempotency-Key", "k", "For", "bob").want(t, 200, "bob")
			r.startViaRequest("GET", "/jobs/"+id+"/response", "", "X-Api-Key", adasToken).want(t, 200, "ada")
			r.startViaRequest("GET", "/jobs/"+id+"/response", "", "Authorization", "Bearer "+adasToken).want(t, 200, "ada")
			r.startViaRequest("GET", "/jobs/"+id+"/response", "", "X-Api-Key", bobsToken).want(t, 404, "")

			r.abandon("X-Api-Key", adasToken, "For", "first try")
			r.retryVia("X-Api-Key", bobsToken, "For", "bob").want(t, 200, "bob")
			r.retryVia("X-Api-Key", adasToken, "For", "second try").want(t, 200, "first try")
		}
	}, keyedRoute(), withUserTokens)
}

func TestAsyncCallGetsTheKeyAfterARestartOrAHandoff(t *testing.T) {
	for _, size := range []int{1, 2} {
		runCluster(t, "static", size, func(t *testing.T, r *testCluster) {
			r.target.Reply(nodetest.Status(429).With("Retry-After", "60"))
			c := r.startVia("X-Api-Key", adasToken, "Prefer", "respond-async").want(t, 202, "")
			time.Sleep(time.Second)
			r.target.Reply(nodetest.Text("done"))
			owner := r.nodes[0]
			if r.node = r.nodes[size-1]; c.header.Get("X-Aquifer-Cluster-Owner") == r.node.Name {
				owner, r.node = r.node, owner
			}
			owner.KeepsWork = true
			if owner.Stop(); size == 1 {
				owner.Start()
			}
			time.Sleep(2 * time.Minute)
			r.startViaRequest("GET", "/jobs/"+c.id()+"/response", "", "X-Api-Key", adasToken).want(t, 200, "done")
			if got := r.lastCall(); got != "/chat map[X-Api-Key:[KEY]]" {
				t.Errorf("the backend got %s", got)
			}
		}, keyedRoute(), withUserTokens)
	}
}

func TestUsersShareTheQuotaOfAKeyFairly(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Text("done").Late(time.Second))
		var calls []*viaCall
		for range 10 {
			calls = append(calls, s.startVia("Authorization", "Bearer "+adasToken, "X-Session-Id", fmt.Sprint(len(calls))))
		}
		bob := s.startVia("X-Api-Key", bobsToken, "OpenAI-Project", "p").want(t, 200, "done")
		for _, c := range calls {
			c.want(t, 200, "done")
		}
		if bob.took > 4*time.Second {
			t.Errorf("Bob has waited %v behind Ada's calls", bob.took)
		}
		if rows := s.startViaRequest("GET", "/routes", "", "X-Aqueduct-Token", testToken).want(t, 200, "").body; strings.Count(rows, `"model":"/chat"`) != 1 {
			t.Errorf("the calls do not share one row: %s", rows)
		}
	}, keyedRoute(func(b *node.Backend) { b.MaxConcurrent = 1 }), withUserTokens, func(c *node.Config) { c.Auth.AdminTokens = []string{testToken} })
}

func TestReloadReadsKeyFiles(t *testing.T) {
	dir := t.TempDir()
	path, keyFile := filepath.Join(dir, "routes.yaml"), filepath.Join(dir, "key")
	play(t, func(t *testing.T, s *stage) {
		s.fromLoopback()
		for _, step := range []struct{ saved, want string }{{"first\n", "first"}, {"second\n", "second"}, {"", "second"}, {"third", "third"}} {
			if err := os.WriteFile(keyFile, []byte(step.saved), 0o600); err != nil {
				t.Fatal(err)
			}
			if step.want == "first" {
				s.loadYAML(path, "routes: {api: {backends: [{url: 'http://target.test', api_key_file: key}]}}")
			} else if err := s.node.ReloadFile(); (err != nil) != (step.saved == "") {
				t.Errorf("%q: got %v", step.saved, err)
			}
			s.startVia("X-Api-Key", "any").want(t, 200, "")
			if got := s.lastCall(); got != "/chat map[X-Api-Key:["+step.want+"]]" {
				t.Errorf("%q: the backend got %s", step.saved, got)
			}
		}
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestRedrivenCallGetsTheKey(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.fromLoopback()
		s.target.Reply(nodetest.Hang())
		s.abandon("X-Api-Key", "any")
		time.Sleep(2 * time.Minute)
		s.target.Reply(nodetest.Text("done"))
		s.wantRedrive(s.jobIDs()[0], 201, "")
		s.node.WaitIdle()
		s.wantJobs("failed cancelled, completed")
		if got := s.lastCall(); got != "/chat map[X-Api-Key:[KEY]]" {
			t.Errorf("the backend got %s", got)
		}
	}, keyedRoute())
}

func TestUploadURLStandsInForTheToken(t *testing.T) {
	const command, upload = "X-Goog-Upload-Command", "upload, finalize"
	play(t, func(t *testing.T, s *stage) {
		start := func(link string) string {
			s.target.Reply(nodetest.Status(200).With("X-Goog-Upload-Url", link))
			c := s.startViaRequest("POST", "/via/api/upload/v1beta/files", "{}", "X-Goog-Api-Key", adasToken, command, "start")
			return c.want(t, 200, "").header.Get("X-Goog-Upload-Url")
		}
		if link := "http://other.test/files?upload_id=one"; start(link) != link {
			t.Error("the node has signed a URL that leaves the route")
		}
		link := start("/upload/v1beta/files?upload_id=one")
		s.node.Stop()
		s.node.Start()
		c := s.startViaRequest("POST", link, "bytes", command, upload, "X-Http-Method-Override", "GET").want(t, 200, "")
		if got := s.lastCall(); got != "/upload/v1beta/files?upload_id=one map[X-Goog-Api-Key:[KEY] X-Goog-Upload-Command:[upload, finalize]]" {
			t.Errorf("the backend got %s", got)
		}
		s.as("ada", "GET", "/jobs/"+c.id(), "").want(t, 200, `"user_id":"ada"`)

		for old, changed := range map[string]string{"=one": "=two", "/files": "/x", "/api/": "/alias/", ".": ".1", "signature=": "signature=0"} {
			s.startViaRequest("POST", strings.Replace(link, old, changed, 1), "bytes", command, upload).want(t, 401, "upload URL")
		}
		s.startViaRequest("GET", link, "", command, upload).want(t, 401, "upload URL")
		s.startViaRequest("POST", link, "{}", command, "start").want(t, 401, "upload URL")
		s.startViaRequest("POST", link, "bytes").want(t, 401, "upload URL")
		s.node.Stop()
		time.Sleep(24 * time.Hour)
		s.node.Start()
		s.startViaRequest("POST", link, "bytes", command, upload).want(t, 401, "upload URL")
		s.startViaRequest("POST", link, "bytes", command, upload, "X-Goog-Api-Key", adasToken).want(t, 200, "")
	}, keyedRoute(), withUserTokens)
}
