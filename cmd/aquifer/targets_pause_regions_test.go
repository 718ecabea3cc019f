package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestDrainDependsOnOtherRegions(t *testing.T) {
	for _, c := range []struct {
		backend, state string
		ends, fails    bool
	}{
		{"gpu", "paused", true, false},
		{"gpu", "draining", false, false},
		{"gpu", "running", true, true},
		{"gpu", "unknown", true, true},
		{"other", "running", true, false},
	} {
		list := client.TargetList{
			Backends:     []client.BackendState{{Name: "gpu", State: "paused"}},
			OtherRegions: []client.RegionBackend{{Region: "ams", Name: c.backend, State: c.state}},
		}
		if _, ends, err := drainProgress(list, list); ends != c.ends || (err != nil) != c.fails {
			t.Errorf("%+v: got %v, %v", c, ends, err)
		}
	}
}

func TestPauseAndResumeReportTheRegionsThatTheyReach(t *testing.T) {
	gpu := client.BackendState{Name: "gpu", State: "paused"}
	ams := []client.RegionBackend{{Region: "ams", BackendState: gpu}}
	for _, c := range []struct {
		command, scope string
		others         []client.RegionBackend
		fails          bool
		want           string
	}{
		{"pause gpu --fleet", "fleet", nil, false, "only this region is affected"},
		{"pause gpu --fleet", "fleet", ams, false, "paused in region ams"},
		{"resume gpu", "", ams, false, "still paused in region ams"},
	} {
		list := client.TargetList{Targets: []client.Target{}, Backends: []client.BackendState{gpu}, OtherRegions: c.others, Scope: c.scope}
		list.Warnings = list.RegionWarnings(strings.HasPrefix(c.command, "pause")) // as the node does
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { httpjson.Write(w, http.StatusOK, list) }))
		got := invoke("", strings.Fields("targets "+c.command+" --server "+server.URL)...)
		server.Close()
		if failed := got.code != exitDone; failed != c.fails || !strings.Contains(got.stderr, c.want) {
			t.Errorf("%s: got %+v, want %q", c.command, got, c.want)
		}
	}
}

func TestNodeConfirmsTheScopeOfAPause(t *testing.T) {
	if got := invoke("", "targets", "pause", "api.test", "--fleet", "--server", serve(t).url); got.code != exitDone {
		t.Errorf("got %+v", got)
	}
}

func TestBackendDeployOnlyWarnsOfAnAbsentNode(t *testing.T) {
	h := answer(200, `{"targets": [], "scope": "region", "backends": [{"pool_id": "llm", "name": "gpu-2"}], "missing_nodes": ["ams-2"]}`)
	for _, verb := range []string{"pause", "resume"} {
		if got := against(t, h, "", "targets", verb, "10.0.0.7:8000"); got.code != exitDone || !strings.Contains(got.stderr, "ams-2") {
			t.Errorf("%s: got %+v", verb, got)
		}
	}
}

func TestOverrideFailsUnlessAllHaveConfirmedIt(t *testing.T) {
	const (
		host   = `"pool_id": "api.test", "name": "all calls"`
		node   = `"missing_nodes": ["ams-2"]`
		region = `"other_regions": [{"region": "ams", "state": "unknown", ` + host + `}]`
	)
	for _, c := range []struct {
		command, lacks string
		fails          bool
	}{
		{"pause", node, true}, {"resume", node, true}, {"limit --clear --fleet", node, true},
		{"pause", region, true}, {"resume --fleet", region, true}, {"pause --local", region, false},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"targets": [], "scope": %q, "backends": [{%s}], %s}`, r.FormValue("scope"), host, c.lacks)
		}))
		got := invoke("", strings.Fields("targets "+c.command+" api.test --server "+server.URL)...)
		server.Close()
		if failed := got.code == 1; failed != c.fails || strings.Contains(got.stderr, "ams") != c.fails {
			t.Errorf("%s with %s: got %+v", c.command, c.lacks, got)
		}
	}
}

func TestTargetCommandsNameWhatTheyLeaveOut(t *testing.T) {
	h := answer(200, `{"targets": [], "scope": "region", "left_out": ["region ams"]}`)
	for _, command := range []string{"pause", "resume --region", "limit --clear --region"} {
		got := against(t, h, "", strings.Fields("targets "+command+" api.test")...)
		if got.code != exitDone || !strings.Contains(got.stderr, "left out region ams; --fleet") {
			t.Errorf("%s: got %+v", command, got)
		}
	}
}

func TestPauseWithoutLocalWorkLooksAtThePeers(t *testing.T) {
	h := func(w http.ResponseWriter, r *http.Request) {
		list := client.TargetList{Targets: []client.Target{}, Scope: client.ScopeRegion}
		if r.Method == http.MethodGet && r.FormValue("scope") == client.ScopeRegion {
			list.Targets = []client.Target{{Target: "https://api.test:8443", Host: "api.test:8443"}}
		}
		httpjson.Write(w, http.StatusOK, list)
	}
	for name, want := range map[string]string{
		"API.test:8443": "", "https://api.test:8443/v1": "", "api.test": "did you mean api.test:8443?", "other.example": "no recent job",
	} {
		if got := against(t, h, "", "targets", "pause", name); !strings.Contains(got.stderr, want) || want == "" && got.stderr != "" {
			t.Errorf("%s: got %+v, want %q", name, got, want)
		}
	}
}

func TestOverrideShowsTheBacklogOfItsScope(t *testing.T) {
	h := func(w http.ResponseWriter, r *http.Request) {
		scope := r.FormValue("scope")
		report := client.TargetReport{Scope: scope}
		report.Targets = []client.Target{{Target: "https://api.test", Host: "api.test", Backlog: 15}}
		if r.Method == http.MethodGet && scope != client.ScopeNode {
			report.Targets[0].Backlog = map[string]int{client.ScopeRegion: 80, client.ScopeFleet: 350}[scope]
			report.Targets = append(report.Targets, client.Target{Target: "https://other.test", Host: "other.test"})
		}
		httpjson.Write(w, http.StatusOK, report)
	}
	for command, want := range map[string]string{
		"pause --fleet": " 350 ", "resume": " 80 ", "pause --node": " 15 ",
		"limit --rps 1 --fleet": " 350 ", "limit --rps 1 --region": " 80 ", "limit --rps 1": " 15 ",
	} {
		got := against(t, h, "", strings.Fields("targets "+command+" api.test")...)
		if got.code != exitDone || !strings.Contains(got.stdout, want) || strings.Contains(got.stdout, "other.test") {
			t.Errorf("%s: got %+v, want a backlog of%s", command, got, want)
		}
	}
}

func TestPauseOfTheFleetNamesTheNodesThatHaveNotConfirmedIt(t *testing.T) {
	const host = `"pool_id": "api.test", "name": "all calls"`
	h := answer(200, `{"targets": [], "scope": "fleet", "backends": [{`+host+`}], "missing_nodes": ["ams-2"],
		"other_regions": [{"region": "ams", "state": "unknown", `+host+`}]}`)
	got := against(t, h, "", "targets", "pause", "api.test", "--fleet")
	if got.code != exitFailed || !strings.Contains(got.stderr, "ams-2") || !strings.Contains(got.stderr, "forget") {
		t.Errorf("got %+v", got)
	}
}

func TestTargetHasTheStateThatTheConsoleShows(t *testing.T) {
	for source, want := range map[string]string{
		"target_down": "down", "pool_empty": "no members", "paused": "paused", "configured": "running",
	} {
		if got := (client.Target{State: "running", RPS: client.Limit{Source: source}}).Status(); got != want {
			t.Errorf("%s: got %q, want %q", source, got, want)
		}
	}
}

func TestHeadlineCountsTheHostsThatAreDown(t *testing.T) {
	h := answer(200, `{"seen_from": "a", "faults": [], "notices": [], "regions": [], "down_hosts": [{}, {}]}`)
	got := against(t, h, "", "fleet")
	if got.code != exitDone || !strings.HasPrefix(got.stdout, "0 faults and 2 hosts down, as seen from a") {
		t.Errorf("got %+v", got)
	}
}

// withReply responds to one path with a body, and passes other requests to next.
func withReply(path, body string, next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == path {
			answer(200, body)(w, r)
		} else {
			next(w, r)
		}
	}
}

func TestUnconfirmedOverrideGivesOnlyAdviceThatWorks(t *testing.T) {
	const replicated = `{"status": "ok", "replication": {"state": "ok"}}`
	for _, c := range []struct {
		missing, health  string
		takeover, forget bool
	}{
		{"ams-2", replicated, true, true},
		{"ams-2", `{"status": "ok"}`, false, true},
		{"region ams", replicated, false, false},
	} {
		change := answer(200, `{"targets": [], "scope": "fleet", "missing_nodes": ["`+c.missing+`"]}`)
		h := withReply("/health", c.health, change)
		got := against(t, h, "", "targets", "limit", "api.test", "--rps", "1", "--fleet")
		if got.code != exitFailed || strings.Contains(got.stderr, "takeover") != c.takeover ||
			strings.Contains(got.stderr, "forget") != c.forget {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

func TestBackendDeployOnlyWarnsOfAStoppedNodeInAnotherRegion(t *testing.T) {
	const host, backend = `"pool_id": "gpu:80", "name": "all calls"`, `"pool_id": "llm", "name": "gpu-2"`
	const state = `"targets": [], "scope": "fleet",
		"backends": [{"state": "paused", ` + host + `}, {"state": "paused", ` + backend + `}],
		"other_regions": [{"region": "ams", "state": "unknown", ` + host + `},
			{"region": "ams", "state": "paused", ` + backend + `}]`
	h := withReply("/targets", "{"+state+"}", answer(200, `{"missing_nodes": ["ams-2"], `+state+`}`))
	got := against(t, h, "", "targets", "pause", "gpu:80", "--fleet", "--wait")
	if got.code != exitDone || !strings.Contains(got.stderr, "warning: not confirmed by ams-2") {
		t.Errorf("got %+v", got)
	}
}

func TestHostOfARouteIsNoUnknownName(t *testing.T) {
	const routes = `{"routes": [{"name": "many", "pool_id": "many"}, {"name": "one", "url": "http://api.test/v1"}]}`
	h := withReply("/routes", routes, answer(200, `{"targets": [], "scope": "region"}`))
	for name, warns := range map[string]bool{"pool@many": false, "api.test": false, "other.test": true} {
		if got := against(t, h, "", "targets", "resume", name); strings.Contains(got.stderr, "no such route") != warns {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestResumeSaysWhoseWebhooksItCounts(t *testing.T) {
	h := answer(200, `{"targets": [], "scope": "region", "pending_webhooks": 3}`)
	if got := against(t, h, "", "targets", "resume", "hooks.test"); !strings.Contains(got.stderr, "this node has 3") {
		t.Errorf("got %+v", got)
	}
}

func TestFilterWarnsOfAnEmptiedRegion(t *testing.T) {
	h := answer(200, `{"jobs": [], "cancelled": [], "left_out": ["region ams"]}`)
	for _, verb := range []string{"list", "cancel"} {
		got := against(t, h, "", "job", verb, "--key-prefix", "bad-", "--fleet")
		if got.code != exitDone || !strings.Contains(got.stderr, "warning: the emptied region ams has not responded") {
			t.Errorf("%s: got %+v", verb, got)
		}
	}
}
