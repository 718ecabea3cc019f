package main

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// fleet is a number of separate clusters that divide the users. It is what the benchmark compares.
type fleet struct {
	name     string
	clusters []*fleetCluster
}

// entry is the node at which a client sends a request.
type entry int

const (
	atOwner entry = iota
	atOtherNode
	atAnyNode
)

// nodeFor returns the node that gets a request of a user.
func (f *fleet) nodeFor(user int, at entry) *fleetNode {
	c := f.clusters[user%len(f.clusters)]
	switch size := len(c.nodes); at {
	case atOwner:
		return c.nodes[c.ownerOf(userID(user))]
	case atOtherNode:
		return c.nodes[(c.ownerOf(userID(user))+1+rand.IntN(size-1))%size]
	default:
		return c.nodes[rand.IntN(size)]
	}
}

// userID returns the ID that requestTemplate gives a tenant.
func userID(user int) string { return fmt.Sprint("tenant-", user) }

// fleetWork is a kind of request.
type fleetWork struct {
	name     string
	at       entry
	calls    bool // a route's calls instead of jobs
	newUsers bool // each job is the first of its user
}

// send sends count requests to each fleet, alternating between them. It returns when all have ended.
func (r *fleetRig) send(ctx context.Context, w fleetWork, count int, fleets ...*fleet) error {
	r.watchdog.Reset(fleetPatience)
	defer r.watchdog.Stop()
	firstUser, users := 0, r.Users
	if w.newUsers {
		firstUser, users = r.nextUser, count
		r.nextUser += count
	}
	route := func(i int) (*fleetNode, int) {
		user := firstUser + i/len(fleets)%users
		return fleets[i%len(fleets)].nodeFor(user, w.at), user
	}
	if w.calls {
		return r.sendCalls(ctx, count*len(fleets), route)
	}
	return r.sendJobs(ctx, count*len(fleets), route)
}

// router returns the node and the user of the i-th request.
type router func(i int) (n *fleetNode, user int)

func (r *fleetRig) sendJobs(ctx context.Context, count int, route router) error {
	from := r.run.ledger.Len()
	for range count {
		r.run.ledger.Add(0)
	}
	jobs := newClosedLoop(r.run.clk, r.run.tokens, from, from+count)
	l := load{ledger: r.run.ledger, clk: r.run.clk, retryDelay: 100 * time.Millisecond}
	err := r.eachClient(ctx, jobs, func(seq int) error {
		n, user := route(seq - from)
		template := r.run.template
		template.host, template.first = n.Addr, user
		request, _ := template.append(nil, nil, seq)
		c := n.conns.take(n.Addr)
		defer n.conns.put(c)
		return l.submit(ctx, c, seq, request)
	})
	if err != nil {
		return err
	}
	return r.run.watch(ctx, nil, r.run.settled)
}

func (r *fleetRig) sendCalls(ctx context.Context, count int, route router) error {
	chat := newChatRequest("localhost", "/via/openai"+chatPath, chatBody(fleetCallBytes, false)).bytes
	line, rest, _ := bytes.Cut(chat, []byte("\r\n"))
	return r.eachClient(ctx, newClosedLoop(r.run.clk, nil, 0, count), func(i int) error {
		n, user := route(i)
		c := n.conns.take(n.Addr)
		defer n.conns.put(c)
		got, err := c.exchange(ctx, fmt.Appendf(nil, "%s\r\nX-Aqueduct-User-Id: %s\r\n%s", line, userID(user), rest))
		if err == nil && got.status() != http.StatusOK {
			err = fmt.Errorf("call at %s: status %d %.200s", n.id, got.status(), got.body)
		}
		return err
	})
}

// eachClient calls send for each arrival, from all clients. A client stops at its first error.
func (r *fleetRig) eachClient(ctx context.Context, a arrivals, send func(seq int) error) error {
	var clients errgroup.Group
	for range r.C {
		clients.Go(func() error {
			for {
				seq, _, ok := a.next(ctx)
				if !ok {
					return ctx.Err()
				}
				r.watchdog.Reset(fleetPatience)
				if err := send(seq); err != nil {
					return err
				}
			}
		})
	}
	return clients.Wait()
}

// connPool holds the idle connections to a node. The clients share them, as those behind a load balancer do, so that a larger
// cluster does not need more connections.
type connPool struct {
	mu   sync.Mutex // guards idle
	idle []idleConn
}

type idleConn struct {
	*conn
	since time.Time
}

// maxIdleTime is less than the time after which a node closes an idle connection.
const maxIdleTime = 30 * time.Second

func (p *connPool) take(addr string) *conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 {
		return &conn{addr: addr}
	}
	c := p.idle[len(p.idle)-1]
	p.idle = p.idle[:len(p.idle)-1]
	if time.Since(c.since) > maxIdleTime {
		c.close()
	}
	return c.conn
}

func (p *connPool) put(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, idleConn{c, time.Now()})
}
