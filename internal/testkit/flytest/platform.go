// Package flytest simulates the two Fly.io services that region discovery uses: the DNS server of the private network, and
// the endpoint of the Machines API that lists an app's Machines. It also has a stand-in for flyctl. It follows
// Fly.io's documentation and was not compared with the platform.
package flytest

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
	flygo "github.com/superfly/fly-go"
)

// Machine is a simulated Fly Machine.
type Machine struct {
	ID, Region string
	// State is "started", "stopped", "suspended" or "destroyed".
	State string
	// Addr is the private address. DNS returns an IPv4 address in its IPv4-mapped form.
	Addr netip.Addr
	// ProcessGroup may be empty.
	ProcessGroup string
}

// Platform serves one app on loopback. It is safe for concurrent use.
type Platform struct {
	// DNSServer is host:port of the DNS server, for UDP and TCP. APIURL is the base URL of the Machines API.
	DNSServer, APIURL string

	app, token string
	machines   atomic.Pointer[[]Machine]
	failing    atomic.Bool
	closers    []func() error
	servers    sync.WaitGroup
}

// Start starts the servers. The API accepts only the given token. The caller must call Close.
func Start(app, token string, machines ...Machine) (*Platform, error) {
	p := &Platform{app: app, token: token}
	p.SetMachines(machines...)
	udp, tcp, err := listenDNS()
	if err != nil {
		return nil, err
	}
	p.DNSServer = tcp.Addr().String()
	for _, server := range []*dns.Server{{PacketConn: udp}, {Listener: tcp}} {
		started := make(chan struct{})
		server.Handler, server.NotifyStartedFunc = dns.HandlerFunc(p.resolve), func() { close(started) }
		p.servers.Go(func() { _ = server.ActivateAndServe() }) // It ends with Shutdown.
		<-started
		p.closers = append(p.closers, server.Shutdown)
	}
	api, err := new(net.ListenConfig).Listen(context.Background(), "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, errors.Join(err, p.Close())
	}
	server := &http.Server{Handler: http.HandlerFunc(p.list), ReadHeaderTimeout: time.Minute}
	p.APIURL, p.closers = "http://"+api.Addr().String(), append(p.closers, server.Close)
	p.servers.Go(func() { _ = server.Serve(api) }) // It ends with Close.
	return p, nil
}

// listenDNS finds a port that is free for both UDP and TCP.
func listenDNS() (udp net.PacketConn, tcp net.Listener, err error) {
	var lc net.ListenConfig
	for range 20 {
		if tcp, err = lc.Listen(context.Background(), "tcp", "127.0.0.1:0"); err != nil {
			return nil, nil, err
		}
		if udp, err = lc.ListenPacket(context.Background(), "udp", tcp.Addr().String()); err == nil {
			return udp, tcp, nil
		}
		_ = tcp.Close()
	}
	return nil, nil, err
}

// SetMachines replaces the app's Machines.
func (p *Platform) SetMachines(machines ...Machine) {
	machines = slices.Clone(machines)
	p.machines.Store(&machines)
}

// SetFailing makes DNS respond with SERVFAIL and the API with 429, or ends that.
func (p *Platform) SetFailing(failing bool) { p.failing.Store(failing) }

// Close stops the servers.
func (p *Platform) Close() (err error) {
	for _, stop := range p.closers {
		err = errors.Join(err, stop())
	}
	p.servers.Wait()
	return err
}

// resolve answers AAAA for <region>.<app>.internal and TXT for all.regions.<app>.internal.
func (p *Platform) resolve(w dns.ResponseWriter, query *dns.Msg) {
	reply, q := new(dns.Msg).SetReply(query), query.Question[0]
	header := dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: dns.ClassINET, Ttl: 5}
	label, ours := strings.CutSuffix(q.Name, "."+p.app+".internal.")
	var deployed []string
	for _, m := range *p.machines.Load() {
		if m.State != flygo.MachineStateDestroyed && !slices.Contains(deployed, m.Region) {
			deployed = append(deployed, m.Region)
		}
		if ours && q.Qtype == dns.TypeAAAA && m.Region == label && m.State == flygo.MachineStateStarted {
			addr := m.Addr.As16()
			reply.Answer = append(reply.Answer, &dns.AAAA{Hdr: header, AAAA: addr[:]})
		}
	}
	switch {
	case p.failing.Load():
		reply.Rcode, reply.Answer = dns.RcodeServerFailure, nil
	case ours && q.Qtype == dns.TypeTXT && label == "all.regions":
		reply.Answer = []dns.RR{&dns.TXT{Hdr: header, Txt: []string{strings.Join(deployed, ",")}}}
	case !ours || !slices.Contains(deployed, label):
		reply.Rcode = dns.RcodeNameError
	}
	if w.LocalAddr().Network() == "udp" {
		reply.Truncate(dns.MinMsgSize)
	}
	_ = w.WriteMsg(reply) // The client times out.
}

// list serves GET /v1/apps/<app>/machines.
func (p *Platform) list(w http.ResponseWriter, r *http.Request) {
	_, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	switch {
	case p.failing.Load():
		http.Error(w, `{"error":"rate limit exceeded"}`, http.StatusTooManyRequests)
	case token != p.token:
		http.Error(w, `{"error":"unauthorized"}`, http.StatusUnauthorized)
	case r.Method != http.MethodGet || r.URL.Path != "/v1/apps/"+p.app+"/machines":
		http.Error(w, `{"error":"app not found"}`, http.StatusNotFound)
	default:
		list := []flygo.Machine{}
		for _, m := range *p.machines.Load() {
			list = append(list, flygo.Machine{
				ID: m.ID, Region: m.Region, State: m.State, PrivateIP: m.Addr.String(),
				Config: &flygo.MachineConfig{Metadata: map[string]string{flygo.MachineConfigMetadataKeyFlyProcessGroup: m.ProcessGroup}},
			})
		}
		_ = json.NewEncoder(w).Encode(list) // The client sees a cut body.
	}
}
