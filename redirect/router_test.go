package redirect_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/netip"
	"net/textproto"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/flytest"
	"github.com/aquifer-fleet/aquifer/redirect"
	"github.com/aquifer-fleet/aquifer/redirect/fly"
)

// memoryPins keeps pins without expiry.
type memoryPins struct{ sync.Map }

func (m *memoryPins) Pinned(_ context.Context, key [32]byte) (string, error) {
	region, _ := m.Load(key)
	name, _ := region.(string)
	return name, nil
}

func (m *memoryPins) Pin(_ context.Context, key [32]byte, region string, _ time.Time) error {
	m.Store(key, region)
	return nil
}

func (m *memoryPins) Unpin(_ context.Context, key [32]byte) error {
	m.Delete(key)
	return nil
}

// remote starts a ready node that handles hops with hop.
func remote(t *testing.T, hop http.HandlerFunc) string {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /ready", func(http.ResponseWriter, *http.Request) {})
	mux.Handle("POST /proxy", hop)
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}

// origin starts a node in ord that redirects every request as a POST with the key "k1", whose first choice is ams.
func origin(t *testing.T, provider redirect.Provider) (*redirect.Router, *httptest.Server) {
	rt, err := redirect.New(redirect.Config{
		Self: "ord", NodeID: "ord-1", Provider: provider, Pins: new(memoryPins), HopTimeout: time.Minute, PollInterval: 10 * time.Millisecond,
	})
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { rt.Run(t.Context()) })
	t.Cleanup(running.Wait)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		resp, err := rt.Route(w, r, redirect.Job{Body: body, Key: "k1"}, func() bool { return true })
		if err != nil {
			http.Error(w, err.Error(), http.StatusTeapot)
			return
		}
		resp.Relay(w)
	}))
	t.Cleanup(server.Close)
	return rt, server
}

func post(ctx context.Context, t *testing.T, server *httptest.Server, body string) *http.Response {
	t.Helper()
	req, _ := http.NewRequestWithContext(ctx, "POST", server.URL+"/proxy", strings.NewReader(body))
	resp, err := server.Client().Do(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	return resp
}

func only(url string) redirect.Static { return redirect.Static{{Name: "ams", URLs: []string{url}}} }

// The remote node sends each part only after the client has the previous one, so any buffering would deadlock.
func TestHopRelaysEachPartAsItArrives(t *testing.T) {
	const chunks = 200
	received := make(chan struct{}, 1)
	_, server := origin(t, only(remote(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Link", "</a.css>; rel=preload")
		w.WriteHeader(http.StatusEarlyHints)
		<-received
		w.Header().Del("Link")
		w.Header().Set(redirect.TargetResponseHeader, "true")
		w.Header().Set("Trailer", "Checksum")
		w.WriteHeader(http.StatusAccepted)
		for i := range chunks {
			w.(http.Flusher).Flush()
			<-received
			fmt.Fprintln(w, i)
		}
		w.Header().Set("Checksum", "42")
		w.Header().Set(http.TrailerPrefix+"Undeclared", "too")
	})))
	var link string
	resp := post(httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{Got1xxResponse: func(_ int, h textproto.MIMEHeader) error {
		link = h.Get("Link")
		received <- struct{}{}
		return nil
	}}), t, server, "{}")
	lines := bufio.NewScanner(resp.Body)
	for i := range chunks {
		received <- struct{}{}
		if !lines.Scan() || lines.Text() != fmt.Sprint(i) {
			t.Fatalf("chunk %d is %q, %v", i, lines.Text(), lines.Err())
		}
	}
	if lines.Scan() || lines.Err() != nil || resp.Trailer.Get("Checksum") != "42" || resp.Trailer.Get("Undeclared") != "too" {
		t.Errorf("end: %v, trailer %v", lines.Err(), resp.Trailer)
	}
	if resp.StatusCode != 202 || link == "" || resp.Header.Get("Link") != "" || resp.Header.Get(redirect.ServedByHeader) != "ams" {
		t.Errorf("status %d, hint %q, header %v", resp.StatusCode, link, resp.Header)
	}
}

func TestBrokenRemoteResponseAbortsTheClient(t *testing.T) {
	_, server := origin(t, only(remote(t, func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "half")
		w.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	})))
	if body, err := io.ReadAll(post(t.Context(), t, server, "{}").Body); string(body) != "half" || !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %q, %v", body, err)
	}
}

func TestHopKeepsUnknownFieldsAndReplacesItsOwn(t *testing.T) {
	_, server := origin(t, only(remote(t, func(w http.ResponseWriter, r *http.Request) { io.Copy(w, r.Body) })))
	body, _ := io.ReadAll(post(t.Context(), t, server, "\ufeff"+`{"future":{"b": 1.50,"b":"<é>"},"reroute_count":9}`).Body)
	for _, want := range []string{
		`"future":{"b": 1.50,"b":"<é>"}`, `"origin_machine_id":"ord-1"`, `"origin_region":"ord"`,
		`"visited_regions":["ord","ams"]`, `"reroute_count":1`, `"direct_only":true`,
	} {
		if !strings.Contains(string(body), want) {
			t.Errorf("%s lacks %s", body, want)
		}
	}
	if stripped, err := redirect.StripHop(body); !redirect.IsHop(body) || string(stripped) != `{"future":{"b": 1.50,"b":"<é>"}}` {
		t.Errorf("stripped to %s, %v", stripped, err)
	}
}

func TestOnlyAProvenRejectionLetsAPOSTMoveOn(t *testing.T) {
	for _, c := range []struct {
		status       int
		header, body string
		movesOn      bool
	}{
		{503, "", `{"error":"e","reason":"upstream_overloaded"}`, true},
		{503, "X-Aqueduct-Node-State", `{"error":"e"}`, true},
		{429, "", `{"error":"e"}`, true},
		{413, "", `{"error":"e"}`, true},
		{401, "", `{"error":"e"}`, true},
		{502, "", `{"error":"no owner"}`, true},
		{503, "", `{"error":"e","reason":"upstream_unreachable","maybe_executed":true}`, false},
		{503, "", `{"error":"another node is accepting this key"}`, false},
		{502, "", `Bad Gateway`, false},
		{504, "", `{"error":"e"}`, false},
		{500, "", `{"error":"e"}`, false},
	} {
		ams := remote(t, func(w http.ResponseWriter, _ *http.Request) {
			if c.header != "" {
				w.Header().Set(c.header, "draining")
			}
			http.Error(w, c.body, c.status)
		})
		iad := remote(t, func(http.ResponseWriter, *http.Request) {})
		_, server := origin(t, redirect.Static{{Name: "ams", URLs: []string{ams}}, {Name: "iad", URLs: []string{iad}}})
		if movedOn := post(t.Context(), t, server, "{}").Header.Get(redirect.ServedByHeader) == "iad"; movedOn != c.movesOn {
			t.Errorf("%d %s: moved on: %v", c.status, c.body, movedOn)
		}
	}
}

func TestStoppedRegionIsAsleepAndOwnRegionIsSkipped(t *testing.T) {
	node := netip.MustParseAddrPort(strings.TrimPrefix(remote(t, func(http.ResponseWriter, *http.Request) {}), "http://"))
	machines := []flytest.Machine{
		{Region: "ord", State: "started", Addr: node.Addr()}, {Region: "ams", State: "stopped", Addr: node.Addr()},
		{Region: "iad", State: "started", Addr: node.Addr()},
	}
	platform, err := flytest.Start("shop", "", machines...)
	if err != nil {
		t.Fatal(err)
	}
	defer platform.Close()
	rt, server := origin(t, fly.DNS{App: "shop", Port: node.Port(), Server: platform.DNSServer})
	await := func(want string) {
		t.Helper()
		var got string
		for limit := time.Now().Add(time.Minute); got != want; <-time.After(time.Millisecond) {
			if time.Now().After(limit) {
				t.Fatalf("the status is %q, want %q", got, want)
			}
			s, states := rt.Status(), map[string]redirect.State{}
			for _, r := range s.Regions {
				states[r.Name] = r.State
			}
			got = fmt.Sprint(states, " failing: ", s.DiscoveryError != "")
		}
	}
	await("map[ams:asleep iad:live] failing: false")
	if got := post(t.Context(), t, server, "{}").Header.Get(redirect.ServedByHeader); got != "iad" {
		t.Errorf("served by %q", got)
	}
	machines[1].State = "started"
	platform.SetMachines(machines...)
	await("map[ams:live iad:live] failing: false")
	platform.SetFailing(true)
	await("map[ams:live iad:live] failing: true")
}
