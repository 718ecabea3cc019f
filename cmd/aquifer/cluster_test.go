package main

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

const someCluster = `{"self":{"id":"node-1","address":"http://node-1:8080","state":"active","user_capacity":100,"active_users":3},"members":3,"nodes":[` +
	`{"id":"node-1","address":"http://node-1:8080","state":"active","user_capacity":100,"active_users":3},` +
	`{"id":"node-2","address":"http://node-2:8080","state":"draining","user_capacity":100},` +
	`{"id":"node-3","address":"http://node-3:8080","state":"active","user_capacity":20,"active_users":1}],` +
	`"algorithm":"rendezvous","provider":"gossip","state":"active","active_users":3,"user_capacity":100,` +
	`"prune_ttl_seconds":30,"pruned_members":1,"pruned_ids":["node-3"],"coordination_failures":0}`

func TestClusterShowsItsNodes(t *testing.T) {
	h := answer(200, `{"status":"ok","cluster":`+someCluster+`}`)
	want := outcome{exitDone, `NODE    STATE     TENANTS   ADDRESS             NOTE
node-1  active    3 of 100  http://node-1:8080  this node
node-2  draining  0 of 100  http://node-2:8080  
node-3  active    1 of 20   http://node-3:8080  unreachable
`, "seen from node-1, discovered by gossip\n"}
	for _, args := range [][]string{{"cluster"}, {"cluster", "members"}} {
		if got := against(t, h, "", args...); got != want {
			t.Errorf("%v: %+v\nwant %+v", args, got, want)
		}
	}
	got := against(t, h, "", "cluster", "--json")
	if got.code != exitDone || !sameJSON(got.stdout, someCluster) {
		t.Errorf("as JSON: %+v", got)
	}
}

func TestClusterShowsStaleView(t *testing.T) {
	stale := answer(200, `{"status":"ok","cluster":`+strings.Replace(someCluster, `"prune_ttl`, `"stale_since":1764490000123,"prune_ttl`, 1)+`}`)
	want := "seen from node-1, discovered by gossip, stale since " + time.UnixMilli(1764490000123).Format("2006-01-02 15:04:05.000") + "\n"
	if got := against(t, stale, "", "cluster"); got.code != exitDone || got.stderr != want {
		t.Errorf("%+v, want %q", got, want)
	}
}

func TestClusterNotYetDiscovered(t *testing.T) {
	const words = "aquifer: node-1 does not know its cluster yet: nobody\\x1b has answered\n"
	unsettled := answer(200, `{"status":"ok","cluster":`+strings.Replace(someCluster, `"prune_ttl`, `"unsettled":"nobody\u001b has answered","prune_ttl`, 1)+`}`)
	got := against(t, unsettled, "", "cluster")
	if got.code != exitTryLater || !strings.Contains(got.stdout, "node-2") || !strings.HasSuffix(got.stderr, words) {
		t.Errorf("%+v", got)
	}
	if got := against(t, unsettled, "", "cluster", "--json"); got.code != exitTryLater || got.stderr != words {
		t.Errorf("as JSON: %+v", got)
	}
	alone := answer(200, `{"status":"ok"}`)
	if got := against(t, alone, "", "cluster"); got != (outcome{exitNotFound, "", "aquifer: the node is in no cluster\n"}) {
		t.Errorf("%+v", got)
	}
}

func TestClusterOwner(t *testing.T) {
	var asked string
	h := func(w http.ResponseWriter, r *http.Request) {
		asked = r.RequestURI
		answer(200, `{"id":"node-2","address":"http://node-2:8080","local":false}`)(w, r)
	}
	if got := against(t, h, "", "cluster", "owner", "a&b"); got != (outcome{exitDone, "node-2  http://node-2:8080\n", ""}) {
		t.Errorf("%+v", got)
	}
	if asked != "/cluster/owner?user_id=a%26b" {
		t.Errorf("asked %s", asked)
	}
	got := against(t, h, "", "cluster", "owner", "alice", "--json")
	if got != (outcome{exitDone, `{"id":"node-2","address":"http://node-2:8080","local":false}` + "\n", ""}) {
		t.Errorf("as JSON: %+v", got)
	}
	for _, tt := range []struct {
		h    http.HandlerFunc
		want outcome
	}{
		{answer(404, `{"error":"the node is in no cluster"}`), outcome{exitNotFound, "", "aquifer: the node is in no cluster\n"}},
		{answer(400, `{"error":"user_id is required"}`), outcome{exitUsage, "", "aquifer: the node rejected the request: user_id is required\n"}},
		{
			answer(503, `{"error":"the node does not know its cluster yet: nobody"}`, "Retry-After", "5"),
			outcome{exitTryLater, "", "aquifer: the node temporarily rejected the request: the node does not know its cluster yet: nobody; try again in 5 s\n"},
		},
	} {
		if got := against(t, tt.h, "", "cluster", "owner", "alice"); got != tt.want {
			t.Errorf("%+v, want %+v", got, tt.want)
		}
	}
}

// TestClusterScripts runs the scripts that need a cluster member.
func TestClusterScripts(t *testing.T) {
	c := serve(t, "AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_SELF_ID=node-1", "AQUIFER_CLUSTER_SELF_ADDR=http://127.0.0.1:1",
		"AQUIFER_CLUSTER_MEMBERS=node-2=http://127.0.0.1:2")
	p := scripts("testdata/cluster")
	p.Setup = func(e *testscript.Env) error {
		e.Setenv("AQUIFER_SERVER", c.url)
		return nil
	}
	testscript.Run(t, p)
}

func TestClusterForgetSaysWhatIsGivenUp(t *testing.T) {
	got := against(t, answer(200, `{"node":"b","jobs":5,"reported_at":1764490000123}`), "", "cluster", "forget", "b")
	if got.code != exitDone || !strings.Contains(got.stdout, "5 unfinished jobs") {
		t.Errorf("%+v", got)
	}
	got = against(t, answer(200, `{"node":"b","jobs":5,"transcripts":2,"returned":true,"reported_at":1}`), "", "cluster", "forget", "b")
	if got.code != exitDone || !strings.Contains(got.stdout, "former disk of b: 2 transcripts and 5 unfinished jobs") {
		t.Errorf("a node that has returned: %+v", got)
	}
	if got := against(t, answer(409, `{"error":"it is running"}`), "", "cluster", "forget", "b"); got.code != exitFailed {
		t.Errorf("a running node: %+v", got)
	}
}

func TestClusterFilterFailsWithoutANode(t *testing.T) {
	for away, want := range map[string]exitCode{"true": exitFailed, "false": exitTryLater} {
		h := answer(200, `{"cancelled":["j"],"skipped_nodes":[{"node_id":"b","error":"e","away":`+away+`}]}`)
		if got := against(t, h, "", "job", "cancel", "--all"); got.code != want || got.stdout != "j\n" || !strings.Contains(got.stderr, "node b") {
			t.Errorf("away is %s: %+v", away, got)
		}
	}
}

func TestTakeoverMentionsOnlyUncopiedJobsThatExist(t *testing.T) {
	for uncopied, want := range map[string]string{"0": "", "2": "It also held 2 jobs without a copy, which no other node can run.\n"} {
		h := answer(200, `{"region": "ams", "to": "ord", "jobs": 5, "done": true, "uncopied": `+uncopied+`}`)
		if got := against(t, h, "", "cluster", "takeover", "--region", "ams"); got.code != exitDone || got.stderr != want {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}

func TestStoredCancellationFailsOnlyIfItsJobsMayStillRun(t *testing.T) {
	const page = `{"cancelled":[],"operation_id":"op1","skipped_nodes":[{"node_id":"b","error":"e","away":true}]`
	for rest, want := range map[string]exitCode{`}`: exitDone, `,"may_still_run":true}`: exitFailed} {
		got := against(t, answer(200, page+rest), "", "job", "cancel", "--user", "ada")
		mayRun := strings.Contains(got.stderr, "may still run")
		if got.code != want || !strings.Contains(got.stderr, "stored as operation op1") || mayRun != (want == exitFailed) {
			t.Errorf("with %s: %+v", rest, got)
		}
	}
}

func TestOperationsAreListedAsTextAndWithdrawn(t *testing.T) {
	const list = `{"operations":[{"operation_id":"op1","action":"cancel","filter":"user_id=a\u001b","scope":"fleet",` +
		`"waits_for":["b","c"]}]}`
	got := against(t, answer(200, list), "", "operations")
	if got.code != exitDone || !strings.Contains(got.stdout, "cancel  fleet  b,c") || strings.Contains(got.stdout, "\x1b") {
		t.Errorf("%+v", got)
	}
	got = against(t, answer(200, `{"operation_id":"op1","missing_nodes":["b"]}`), "", "operations", "withdraw", "op1")
	if got.code != exitDone || got.stdout != "withdrew op1\n" || !strings.Contains(got.stderr, "not confirmed by b") {
		t.Errorf("%+v", got)
	}
}
