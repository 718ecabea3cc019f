package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
)

const haproxyRecipe = "../../deploy/haproxy/"

// haproxyDoor is the recipe in front of stub nodes, which respond with their ID and the request's body.
// The node that the request's header Unavailable names responds with 503.
type haproxyDoor struct {
	siteURL string
	url     string
	client  *http.Client
	members []cluster.Member
	stubs   map[string]*httptest.Server
}

func startHAProxy(t *testing.T, ids ...string) *haproxyDoor {
	t.Helper()
	program, err := exec.LookPath("haproxy")
	if err != nil {
		if program, err = exec.LookPath("/usr/sbin/haproxy"); err != nil {
			t.Skip("HAProxy is missing; make deps installs it")
		}
	}
	transport := &http.Transport{ExpectContinueTimeout: time.Hour}
	t.Cleanup(transport.CloseIdleConnections)
	d := &haproxyDoor{client: &http.Client{Transport: transport}, stubs: map[string]*httptest.Server{}}
	config := regexp.MustCompile(`(?m)^  server .*\n`).ReplaceAllString(readFile(t, haproxyRecipe+"haproxy.cfg"), "")
	config = strings.Replace(config, `bind "${HAPROXY_BIND-127.0.0.1}:8080"`, "bind fd@3", 1)
	config = strings.Replace(config, `bind "${HAPROXY_BIND-127.0.0.1}:8088"`, "bind fd@4", 1)
	config = strings.Replace(config, "\ndefaults\n", "\ndefaults\n  timeout check 1m\n", 1) // a busy machine must not make a node seem dead
	for _, id := range ids {
		d.stubs[id] = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			if r.URL.Path != "/ready" && r.Header.Get("X-Forwarded-For") == "" {
				t.Errorf("%s lacks X-Forwarded-For, so a node would take its client for a local one", r.URL)
			}
			if r.Header.Get("Unavailable") == id {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			fmt.Fprintf(w, "%s %s", id, body)
		}))
		t.Cleanup(d.stubs[id].Close)
		node, static := strings.CutSuffix(id, ".static")
		d.members = append(d.members, cluster.Member{ID: node, State: cluster.Active})
		if static { // DNS does not have its name
			config += fmt.Sprintf("  server %s %s backup\n", id, d.stubs[id].Listener.Addr())
			config += fmt.Sprintf("  server %s %s disabled\n", node, d.stubs[id].Listener.Addr())
			continue
		}
		config += fmt.Sprintf("  server %s %s\n", id, d.stubs[id].Listener.Addr())
		site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, "%s,%s,%s ", r.URL.Path, r.Header.Get("X-Forwarded-Proto"), r.Header.Get("X-Forwarded-For"))
		}))
		t.Cleanup(site.Close)
		_, port, _ := net.SplitHostPort(d.stubs[id].Listener.Addr().String())
		const checks = "  # The checks go to the API's port.\n"
		config = strings.Replace(config, checks, fmt.Sprintf("%s  server %s %s port %s\n", checks, id, site.Listener.Addr(), port), 1)
	}
	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	listen := func(url *string) *os.File {
		listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		socket, err := listener.File()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { socket.Close() })
		*url = "http://" + listener.Addr().String()
		return socket
	}
	cmd := exec.CommandContext(t.Context(), program, "-n", "100", "-f", file)
	cmd.Dir, cmd.ExtraFiles, cmd.Stderr = haproxyRecipe, []*os.File{listen(&d.url), listen(&d.siteURL)}, t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context has killed the process
	return d
}

// post returns the ID of the node that got the body. It fails the test unless the body arrived unchanged.
func (d *haproxyDoor) post(t *testing.T, path, body string, header http.Header) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, d.url+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header, req.TransferEncoding = header, header["Transfer-Encoding"]
	if header == nil {
		req.Header = http.Header{}
	}
	resp, err := d.client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	id, echo, _ := strings.Cut(string(got), " ")
	if err != nil || resp.StatusCode != http.StatusOK || echo != body {
		t.Fatalf("%.80q: status %d, body %.80q, error %v", body, resp.StatusCode, got, err)
	}
	return id
}

func (d *haproxyDoor) owner(key string) string { return cluster.Rank(d.members, key)[0].ID }

func TestHAProxyRanksNodesAsTheClusterDoes(t *testing.T) {
	for _, ids := range [][]string{
		{"node-1", "node-2", "node-3"},
		{"aquifer-0", "aquifer-1", "aquifer-10", "aquifer-11", "aquifer-2", "Aquifer-2", "a.b_c:8080"},
		{"90801679a10038", "148e21ea7e1089"},
		{"1", "2", "30"},
	} {
		d := startHAProxy(t, ids...)
		for i := range 300 {
			user := fmt.Sprint([]string{"user-", "org:7:", "zoë 世界 😀", `<"\>&`, "\\u0041\t{"}[i%5], i)
			body, err := json.Marshal(map[string]string{"user_id": user})
			if err != nil {
				t.Fatal(err)
			}
			if got := d.post(t, []string{"/jobs", "/proxy"}[i%2], string(body), nil); got != d.owner(user) {
				t.Fatalf("user %q goes to %s, want %s of %q", user, got, d.owner(user), ids)
			}
		}
	}
}

func TestHAProxyFindsTheRoutingKey(t *testing.T) {
	d := startHAProxy(t, "node-1", "node-2", "node-3")
	long := strings.Repeat("x", 100_000)
	for _, c := range []struct {
		body, key string // # stands for a number
		header    http.Header
	}{
		{body: "{\n \"user_id\" :\t#\n}", key: "#"},
		{body: `{"user_id":-9007199254740993#}`, key: "-9007199254740993#"},
		{body: `{"user_id":"zo\u00eb\/\u4E16\ud83d\ude00#"}`, key: "zoë/世😀#"},
		{body: `{"body":{"user_id":"bob","a":[{"user_id":1},"}"]},"method":"user_id","user_id":"#"}`, key: "#"},
		{body: `{"body":"{\"user_id\":\"bob\"}\\","user_id":"#"}`, key: "#"},
		{body: `{"body":"` + long[:10_000] + `","user_id":"#"}`, key: "#"},
		{body: `{"user_id":"#","body":"` + long + `"}`, key: "#"},
		{body: `{"user_id":"#"}`, key: "#", header: http.Header{"Expect": {"100-continue"}}},
		{body: `{"user_id":"#"}`, key: "#", header: http.Header{"Transfer-Encoding": {"chunked"}}},
		{body: `{"user_id":"#","idempotent_key":"k","idempotency_scope":"user"}`, key: "#"},
		{body: `{"user_id":"ada","idempotent_key":"#","idempotency_scope":"shared"}`, key: cluster.SharedKey("#")},
	} {
		for i := range 12 {
			fill := strings.NewReplacer("#", fmt.Sprint(i)).Replace
			if got, want := d.post(t, "/jobs", fill(c.body), c.header), d.owner(fill(c.key)); got != want {
				t.Fatalf("%.80q with %v goes to %s, want %s", fill(c.body), c.header, got, want)
			}
		}
	}
}

func TestHAProxySpreadsBodiesWithoutAUser(t *testing.T) {
	d := startHAProxy(t, "node-1", "node-2", "node-3")
	for _, body := range []string{
		"", "{}", "user_id=ada", "\x00\xff\"", `{"user_id":null}`, `{"user_id":"ada`, `{"user_id"`,
		`{"body":"` + strings.Repeat("x", 100_000) + `","user_id":"ada"}`,
		`[` + strings.Repeat(`"user_id",`, 5000),
	} {
		reached := map[string]bool{}
		for range 9 {
			reached[d.post(t, "/jobs", body, nil)] = true
		}
		if len(reached) == 1 {
			t.Errorf("%.80q goes only to %v", body, reached)
		}
	}
}

func TestHAProxyFollowsAHintThatNamesANode(t *testing.T) {
	d := startHAProxy(t, "node-1", "node-2", "node-3")
	for hint, want := range map[string]string{"node-1": "node-1", "node-2": "node-2", "node-9": "", "a/b": "", "": ""} {
		for user := range 12 {
			got := d.post(t, "/jobs", fmt.Sprintf(`{"user_id":%d}`, user), http.Header{"X-Aquifer-Prefer-Node": {hint}})
			if want := cmp.Or(want, d.owner(fmt.Sprint(user))); got != want {
				t.Fatalf("user %d with the hint %q goes to %s, want %s", user, hint, got, want)
			}
		}
	}
}

func TestHAProxyRetriesOnlyAJobAfter503(t *testing.T) {
	d := startHAProxy(t, "node-1", "node-2", "node-3")
	header := http.Header{"X-Aquifer-Prefer-Node": {"node-1"}, "Unavailable": {"node-1"}}
	for range 6 {
		d.post(t, "/jobs", "{}", header)
	}
	// Here the status may be the target's.
	if status := statusOfRequest(t, http.MethodPost, d.url+"/proxy", "{}", header); status != 503 {
		t.Errorf("POST /proxy: status %d, want 503", status)
	}
}

// No job fails before the health check notices the dead node. Afterwards its users go to their next owner.
func TestHAProxyPassesOverADeadNode(t *testing.T) {
	d := startHAProxy(t, "node-1", "node-2", "node-3")
	d.stubs["node-1"].Close()
	d.members = slices.Delete(d.members, 0, 1)
	hint := http.Header{"X-Aquifer-Prefer-Node": {"node-1"}}
	for user, inARow := 0, 0; inARow < 50; user++ {
		inARow++
		if d.post(t, "/jobs", fmt.Sprintf(`{"user_id":%d}`, user), hint) != d.owner(fmt.Sprint(user)) {
			inARow = 0
		}
		if user == 200_000 {
			t.Fatal("jobs do not reach their next owner")
		}
	}
}

func TestHAProxyRanksANodeThatOnlyTheMachineResolves(t *testing.T) {
	d := startHAProxy(t, "node-1", "node-2.static", "node-3.static")
	for user := range 30 {
		got := d.post(t, "/jobs", fmt.Sprintf(`{"user_id":%d}`, user), nil)
		if want := d.owner(fmt.Sprint(user)); strings.TrimSuffix(got, ".static") != want {
			t.Errorf("user %d went to %s, want %s", user, got, want)
		}
	}
}

func TestHAProxyPassesVisitorsToTheSitePort(t *testing.T) {
	d := startHAProxy(t, "node-1")
	d.url = d.siteURL
	if got := d.post(t, "/page", "", http.Header{"X-Forwarded-Proto": {"https"}}); got != "/page,http,127.0.0.1" {
		t.Errorf("the site got %q", got)
	}
}
