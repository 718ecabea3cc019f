package batches_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestOnlyTheOwnerReachesABatch(t *testing.T) {
	withKeys := func(c *node.Config) {
		c.Routes = map[string]node.Route{"api": {Backends: []node.Backend{{URL: "http://target.test", APIKey: fixture.PlantedKey}}, LocalBatches: true}}
	}
	for name, tt := range map[string]struct {
		edit               []func(*node.Config)
		owner, same, other string // headers
	}{
		"API key":    {nil, "Authorization|Bearer a", "Authorization|Bearer a|Cookie|new=1", "Authorization|Bearer b"},
		"named user": {nil, "X-Aqueduct-User-ID|ada|X-Api-Key|a", "X-Aqueduct-User-ID|ada|X-Api-Key|a", "X-Aqueduct-User-ID|ada"},
		"other key":  {nil, "Xi-Api-Key|a", "Xi-Api-Key|a", "Xi-Api-Key|b"},
		"cookie":     {nil, "Cookie|session=a", "Cookie|session=a; AWSALB=1", "Cookie|session=b"},
		"user token": {[]func(*node.Config){fixture.WithUserTokens}, "X-Aqueduct-Token|" + fixture.AdasToken, "X-Aqueduct-Token|" + fixture.AdasToken, "X-Aqueduct-Token|" + fixture.BobsToken},
		"own keys":   {[]func(*node.Config){fixture.WithUserTokens, withKeys}, "Authorization|Bearer " + fixture.AdasToken, "X-Api-Key|" + fixture.AdasToken, "X-Api-Key|" + fixture.BobsToken},
		"API tokens": {
			[]func(*node.Config){withKeys, func(c *node.Config) { c.Auth.APITokens = []string{"token-a", "token-b"} }},
			"Authorization|Bearer token-a", "Authorization|Bearer token-a", "Authorization|Bearer token-b",
		},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				with := func(headers string) fixture.BatchCaller {
					return s.BatchCaller("/via/api/v1", strings.Split(headers, "|")...)
				}
				file := with(tt.owner).File(fixture.PromptLines("a"))
				b := with(tt.same).Await(with(tt.owner).Create(file).ID)
				other := with(tt.other)
				for _, line := range []string{
					"GET /files/" + file, "GET /files/" + *b.OutputFileID + "/content", "DELETE /files/" + file,
					"GET /batches/" + b.ID, "GET /batches/" + b.ID + "/results", "POST /batches/" + b.ID + "/cancel", "DELETE /batches/" + b.ID,
				} {
					other.Do(line, "").Want(t, 404, "aquifer_error")
				}
				other.Do("POST /batches", fixture.CreationOf(file, "")).Want(t, 404, "aquifer_error")
				other.Do("GET /files", "").Want(t, 200, `"data":[]`)
				other.Do("GET /batches", "").Want(t, 200, `"data":[]`)
			}, append([]func(*node.Config){fixture.LocalBatches}, tt.edit...)...)
		})
	}
}

func TestOperatorRoutesConfineUserTokensToTheirBatches(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text("private").Late(10 * time.Second) })
		with := func(token string) fixture.BatchCaller { return s.BatchCaller("", "X-Aqueduct-Token", token) }
		sdk := s.BatchCaller("/via/api/v1", "X-Aqueduct-Token", fixture.AdasToken, "Authorization", "Bearer key")
		id := sdk.Create(sdk.File(fixture.PromptLines("a", "b", "c"))).ID
		time.Sleep(time.Second)
		for _, line := range []string{"GET /batches/" + id, "POST /batches/" + id + "/cancel", "GET /batches/" + id + "/results", "DELETE /batches/" + id} {
			with(fixture.BobsToken).Do(line, "").Want(t, 404, `{"error":"`)
			with("api-token").Do(line, "").Want(t, 403, "admin token")
		}
		with(fixture.BobsToken).Do("GET /batches", "").Want(t, 200, `"data":[]`)
		with(fixture.AdasToken).Do("GET /batches", "").Want(t, 200, id)
		with("admin-token").Do("GET /batches", "").Want(t, 200, id)
		file := sdk.Batch(id).InputFileID
		with(fixture.BobsToken).Do("GET /files", "").Want(t, 200, `"data":[]`)
		with(fixture.BobsToken).Do("DELETE /files/"+file, "").Want(t, 404, file)
		with("api-token").Do("GET /files", "").Want(t, 403, "admin token")
		with("admin-token").Do("GET /files", "").Want(t, 200, file)
		with("admin-token").Do("DELETE /files/"+file, "").Want(t, 200, `"deleted":true`)
		with(fixture.AdasToken).Do("DELETE /batches/"+id, "").Want(t, 409, "")
		with(fixture.AdasToken).Do("POST /batches/"+id+"/cancel", "").Want(t, 200, `"status":"cancelling"`)
		with(fixture.AdasToken).Await(id)
		with(fixture.AdasToken).Do("GET /batches/"+id+"/results", "").Want(t, 200, "private")
		with("admin-token").Do("DELETE /batches/"+id, "").Want(t, 200, `"deleted":true`)
	}, fixture.LocalBatches, fixture.WithUserTokens, fixture.Takes(100, 1), func(c *node.Config) {
		c.Auth.APITokens, c.Auth.AdminTokens = []string{"api-token"}, []string{"admin-token"}
	})
}

func TestBatchRunsAtTheOwnerOfItsTenant(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		c := r.BatchCaller("/via/api/v1", "X-Aqueduct-User-ID", "ada")
		for range 2 { // the owner learns that the target keeps its connections
			c.Do("GET /status", "").Want(t, 200, "")
		}
		for _, r.Node = range r.Nodes {
			c.Do("POST /chat/completions", "{}").Want(t, 200, "")
			c.Await(c.Create(c.File(fixture.PromptLines("a"))).ID)
		}
		all := r.Target.Requests()
		if len(all) != 6 || slices.ContainsFunc(all, func(q nodetest.Request) bool { return q.Conn != all[0].Conn }) {
			t.Errorf("the calls and the lines have not come over one connection, and so from one node: %+v", all)
		}
	}, fixture.LocalBatches)
}
