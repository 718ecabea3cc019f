package fleets

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// startBackends starts everything that the nodes call. None of it is ever overloaded.
func (w *world) startBackends() {
	w.backends = make(map[*nodetest.Machine]*http.Server)
	w.serve("api", w.execute)
	w.serve("inbox", w.execute)
	w.serve("backlog", w.execute)
	w.serve("metered", w.execute)
	w.serve("service", w.executeInRegion)
	w.serve("hooks", w.receiveWebhook)
	w.serve("chat", w.chat)
	for _, region := range w.regions {
		w.serve(region+"-app1", w.executeInRegion)
		w.serve(region+"-app2", w.executeInRegion)
		w.serve(operatedHost(region, pausedJobs), w.execute)
		w.serve(operatedHost(region, filteredJobs), w.execute)
		if w.hasValkey() {
			w.valkey.listen(w.fleet.Net, region)
		}
	}
}

func (w *world) stopBackends() {
	for _, server := range w.backends {
		server.Close()
	}
}

// serve starts a backend. Its handler gets an event that describes the request's arrival.
func (w *world) serve(name string, handle func(http.ResponseWriter, *http.Request, event)) {
	server := &http.Server{Handler: http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/.well-known") {
			http.NotFound(rw, r)
			return
		}
		from := netip.MustParseAddrPort(r.RemoteAddr).Addr()
		sender := w.members[slices.IndexFunc(w.members, func(m *member) bool { return m.Machine.Addr() == from })]
		handle(rw, r, event{key: key(r.URL.Query().Get("key")), node: sender.Name, at: w.now(), id: r.Header.Get("X-Aqueduct-Job-Id")})
	})}
	machine := w.fleet.Net.Machine(name + ".test")
	w.backends[machine] = server
	go server.Serve(must(machine.Process().Listen(context.Background(), "tcp", ":80")))
}

// execute takes as long as the request says. It fails the first attempt of a flaky job, which does not count as a run.
func (w *world) execute(rw http.ResponseWriter, r *http.Request, e event) {
	body, err := io.ReadAll(r.Body)
	if e.key == "" { // a health check
		return
	}
	if e.key.workload() == afterJobs {
		if err != nil { // the node could not send all results
			panic(http.ErrAbortHandler)
		}
		e.text = listResults(body)
	}
	query := r.URL.Query()
	if query.Has("flaky") && r.Header.Get("X-Aqueduct-Attempt") == "1" {
		rw.WriteHeader(http.StatusInternalServerError)
		return
	}
	takes := must(strconv.ParseFloat(query.Get("takes"), 64))
	e.kind, e.end = run, w.now()+takes
	w.record(e)
	sleep(takes)
	io.WriteString(rw, e.key.result())
}

func (w *world) executeInRegion(rw http.ResponseWriter, r *http.Request, e event) {
	w.mu.Lock()
	down := w.has(e.node, backendsDown)
	w.mu.Unlock()
	if down {
		rw.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	w.execute(rw, r, e)
}

func (w *world) receiveWebhook(_ http.ResponseWriter, r *http.Request, e event) {
	const takes = 0.05
	var state jobState
	if json.NewDecoder(r.Body).Decode(&state) != nil {
		return // the node died while it sent
	}
	w.record(event{kind: webhook, key: e.key, node: e.node, at: e.at, end: e.at + takes, status: http.StatusOK, id: state.ID, text: state.Status})
	sleep(takes)
}
