// Package registrytest provides a fake of the Canalis control plane, for testing nodes that run behind it. The fake accepts
// registrations, expires those that are not renewed, and assigns users to nodes by the capacity and the fullness that nodes report.
//
// The fake serves POST /register, /jobs and /proxy, and GET /websocket. It keeps everything in memory and sends a backlog one job at
// a time. It honors the fields reserved_for and role of a ping, and only records pools.
package registrytest

import (
	"encoding/json"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/registry"
)

// Ping is a recorded registration request from a node.
type Ping struct {
	At      time.Time
	Address string // the source's IP and the port in the body
	Body    string // as received
	Header  http.Header
	State   registry.State  // from the body
	Report  registry.Report // from the body
	// Taken is false if the fake did not register the ping, because the ping was invalid or a Fault dropped it.
	Taken bool
}

// Canalis is the fake control plane, an http.Handler. Its methods are safe for concurrent use. It uses package time, so it runs
// on virtual time in a testing/synctest bubble.
//
// mu guards the fields below it.
type Canalis struct {
	mux     *http.ServeMux
	nodes   http.RoundTripper
	backlog sync.WaitGroup

	mu          sync.Mutex
	fault       Fault
	pings       []Ping
	instances   map[string]*instance // by address
	lapses      int
	assignments map[string]assignment // by user
	introduced  map[string]bool       // source IPs that have made the L8 handshake
	signedOnly  bool
	valkey      func(command ...string)
	registrar   http.Handler // serves the routes for pings and L8
	pending     map[string][]*queuedRequest
	tenants     []string // tenants that wait for a node, oldest first
}

// NewCanalis returns a fake that reaches nodes through the given transport. The caller must call Close.
func NewCanalis(nodes http.RoundTripper) *Canalis {
	c := &Canalis{
		mux: http.NewServeMux(), nodes: nodes, instances: make(map[string]*instance), assignments: make(map[string]assignment),
		introduced: make(map[string]bool), pending: make(map[string][]*queuedRequest), valkey: func(...string) {},
	}
	c.mux.HandleFunc("GET /health", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "ok") })
	for _, pattern := range []string{"POST /register", "GET /.well-known/l8", "POST /l8/challenge"} {
		c.mux.HandleFunc(pattern, c.serveRegistrar)
	}
	c.registrar = c.registerHandler()
	c.mux.HandleFunc("POST /jobs", c.serve)
	c.mux.HandleFunc("POST /proxy", c.serve)
	c.mux.HandleFunc("GET /websocket", c.webSocket)
	return c
}

// RequireSignedPings puts verify in front of POST /register. verify must serve the L8 handshake and respond with 401 to a ping
// without a valid signature, as the method Handler of an l8.Receiver does. A ping also gets 401 until its source IP has made the
// handshake. Pings does not list rejected pings.
func (c *Canalis) RequireSignedPings(verify func(next http.Handler) http.Handler) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.registrar, c.signedOnly = verify(c.registerHandler()), true
}

func (c *Canalis) registerHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /register", c.register)
	return mux
}

func (c *Canalis) serveRegistrar(w http.ResponseWriter, r *http.Request) {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	c.mu.Lock()
	if r.URL.Path == "/l8/challenge" {
		c.introduced[host] = true
	}
	registrar, unknown := c.registrar, c.signedOnly && !c.introduced[host]
	c.mu.Unlock()
	if unknown && r.URL.Path == "/register" {
		http.Error(w, "the sender has made no handshake", http.StatusUnauthorized)
		return
	}
	registrar.ServeHTTP(w, r)
}

// ServeHTTP responds as Canalis does.
func (c *Canalis) ServeHTTP(w http.ResponseWriter, r *http.Request) { c.mux.ServeHTTP(w, r) }

// Close waits until all backlogs in progress have been sent.
func (c *Canalis) Close() { c.backlog.Wait() }

// Pings returns all requests to /register, including dropped and invalid ones.
func (c *Canalis) Pings() []Ping {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.pings)
}

// States returns the states of the accepted pings, without consecutive duplicates.
func (c *Canalis) States() []registry.State {
	var list []registry.State
	for _, p := range c.Pings() {
		if p.Taken {
			list = append(list, p.State)
		}
	}
	return slices.Compact(list)
}

// Instances lists the addresses that are registered now, sorted.
func (c *Canalis) Instances() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var list []string
	for address, i := range c.instances {
		if i.live() {
			list = append(list, address)
		}
	}
	slices.Sort(list)
	return list
}

// Lapses returns how many times a node registered again after its registration had expired.
func (c *Canalis) Lapses() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lapses
}

// Forget drops every registration, as a clock jump in Canalis's store would.
func (c *Canalis) Forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.instances)
}

// LoseState drops every registration, assignment and handshake, as a restart of Canalis and its Valkey without volumes would.
func (c *Canalis) LoseState() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.instances)
	clear(c.assignments)
	clear(c.introduced)
}

// register handles a ping. The port and reported_at fields must be strings.
func (c *Canalis) register(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	var in struct {
		Port       *string        `json:"port"`
		ReportedAt *string        `json:"reported_at"`
		State      registry.State `json:"state"`
		registry.Report
	}
	if err == nil {
		err = json.Unmarshal(body, &in)
	}
	c.mu.Lock()
	fault := c.fault
	c.mu.Unlock()
	p := Ping{At: time.Now(), Body: string(body), Header: r.Header, State: in.State, Report: in.Report}
	readable := err == nil && in.Port != nil && in.ReportedAt != nil
	if readable {
		host, _, _ := net.SplitHostPort(r.RemoteAddr)
		p.Address = net.JoinHostPort(host, *in.Port)
		p.Taken = fault.Answer == nil || fault.Lands
	}
	c.record(p)
	switch {
	case fault.Answer != nil:
		fault.Answer(w, r)
	case !readable:
		http.Error(w, "port and reported_at must be strings", http.StatusBadRequest)
	}
}

// record stores a ping. If the node has room, record assigns waiting users to the node.
func (c *Canalis) record(p Ping) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pings = append(c.pings, p)
	if p.Taken {
		c.apply(p)
		c.assignWaiting()
	}
}
