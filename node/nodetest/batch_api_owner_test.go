package nodetest_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestOnlyTheOwnerReachesABatch(t *testing.T) {
	withKeys := func(c *node.Config) {
		c.Routes = map[string]node.Route{"api": {Backends: &[]node.Backend{{URL: "http://target.test", APIKey: plantedKey}}, LocalBatches: true}}
	}
	for name, tt := range map[string]struct {
		edit               []func(*node.Config)
		owner, same, other string // headers
	}{
		"API key":    {nil, "Authorization|Bearer a", "Authorization|Bearer a|Cookie|new=1", "Authorization|Bearer b"},
		"named user": {nil, "X-Aqueduct-User-ID|ada|X-Api-Key|a", "X-Aqueduct-User-ID|ada|X-Api-Key|a", "X-Aqueduct-User-ID|ada"},
		"other key":  {nil, "Xi-Api-Key|a", "Xi-Api-Key|a", "Xi-Api-Key|b"},
		"cookie":     {nil, "Cookie|session=a", "Cookie|session=a; AWSALB=1", "Cookie|session=b"},
		"user token": {[]func(*node.Config){withUserTokens}, "X-Aqueduct-Token|" + adasToken, "X-Aqueduct-Token|" + adasToken, "X-Aqueduct-Token|" + bobsToken},
		"own keys":   {[]func(*node.Config){withUserTokens, withKeys}, "Authorization|Bearer " + adasToken, "X-Api-Key|" + adasToken, "X-Api-Key|" + bobsToken},
		"API tokens": {
			[]func(*node.Config){withKeys, func(c *node.Config) { c.Auth.APITokens = []string{"token-a", "token-b"} }},
			"Authorization|Bearer token-a", "Authorization|Bearer token-a", "Authorization|Bearer token-b",
		},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, s *stage) {
				with := func(headers string) batchCaller { return s.batchCaller("/via/api/v1", strings.Split(headers, "|")...) }
				file := with(tt.owner).file(promptLines("a"))
				b := with(tt.same).await(with(tt.owner).create(file).ID)
				other := with(tt.other)
				for _, line := range []string{
					"GET /files/" + file, "GET /files/" + *b.OutputFileID + "/content", "DELETE /files/" + file,
					"GET /batches/" + b.ID, "GET /batches/" + b.ID + "/results", "POST /batches/" + b.ID + "/cancel", "DELETE /batches/" + b.ID,
				} {
					other.do(line, "").want(t, 404, "aquifer_error")
				}
				other.do("POST /batches", creationOf(file, "")).want(t, 404, "aquifer_error")
				other.do("GET /files", "").want(t, 200, `"data":[]`)
				other.do("GET /batches", "").want(t, 200, `"data":[]`)
			}, append([]func(*node.Config){localBatches}, tt.edit...)...)
		})
	}
}

func TestOperatorRoutesConfineUserTokensToTheirBatches(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text("private").Late(10 * time.Second) })
		with := func(token string) batchCaller { return s.batchCaller("", "X-Aqueduct-Token", token) }
		sdk := s.batchCaller("/via/api/v1", "X-Aqueduct-Token", adasToken, "Authorization", "Bearer key")
		id := sdk.create(sdk.file(promptLines("a", "b", "c"))).ID
		time.Sleep(time.Second)
		for _, line := range []string{"GET /batches/" + id, "POST /batches/" + id + "/cancel", "GET /batches/" + id + "/results", "DELETE /batches/" + id} {
			with(bobsToken).do(line, "").want(t, 404, `{"error":"`)
			with("api-token").do(line, "").want(t, 403, "admin token")
		}
		with(bobsToken).do("GET /batches", "").want(t, 200, `"data":[]`)
		with(adasToken).do("GET /batches", "").want(t, 200, id)
		with("admin-token").do("GET /batches", "").want(t, 200, id)
		file := sdk.batch(id).InputFileID
		with(bobsToken).do("GET /files", "").want(t, 200, `"data":[]`)
		with(bobsToken).do("DELETE /files/"+file, "").want(t, 404, file)
		with("api-token").do("GET /files", "").want(t, 403, "admin token")
		with("admin-token").do("GET /files", "").want(t, 200, file)
		with("admin-token").do("DELETE /files/"+file, "").want(t, 200, `"deleted":true`)
		with(adasToken).do("DELETE /batches/"+id, "").want(t, 409, "")
		with(adasToken).do("POST /batches/"+id+"/cancel", "").want(t, 200, `"status":"cancelling"`)
		with(adasToken).await(id)
		with(adasToken).do("GET /batches/"+id+"/results", "").want(t, 200, "private")
		with("admin-token").do("DELETE /batches/"+id, "").want(t, 200, `"deleted":true`)
	}, localBatches, withUserTokens, takes(100, 1), func(c *node.Config) {
		c.Auth.APITokens, c.Auth.AdminTokens = []string{"api-token"}, []string{"admin-token"}
	})
}

func TestBatchRunsAtTheOwnerOfItsTenant(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		c := r.batchCaller("/via/api/v1", "X-Aqueduct-User-ID", "ada")
		for _, r.node = range r.nodes {
			c.do("POST /chat/completions", "{}").want(t, 200, "")
			c.await(c.create(c.file(promptLines("a"))).ID)
		}
		all := r.target.Requests()
		if len(all) != 4 || slices.ContainsFunc(all, func(q nodetest.Request) bool { return q.Conn != all[0].Conn }) {
			t.Errorf("the calls and the lines have not come over one connection, and so from one node: %+v", all)
		}
	}, localBatches)
}
