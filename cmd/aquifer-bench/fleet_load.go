package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// nodeFor returns the node that gets a request of a user.
func (c *fleetCluster) nodeFor(user int, w fleetWork) *fleetNode {
	size := len(c.nodes)
	if w.toOwner {
		return c.nodes[c.ownerOf(userID(user))]
	}
	if w.forwarded {
		return c.nodes[(c.ownerOf(userID(user))+1+rand.IntN(size-1))%size]
	}
	return c.nodes[rand.IntN(size)]
}

// userID returns the ID that requestTemplate gives a tenant.
func userID(user int) string { return fmt.Sprint("tenant-", user) }

// fleetWork is a kind of request.
type fleetWork struct {
	name      string
	forwarded bool    // no request is sent to its owner
	toOwner   bool    // each request is sent to its owner
	calls     bool    // a route's calls instead of jobs
	newUsers  bool    // each job is the first of its user
	users     int     // the number of returning users; 0 for the flag's
	rate      float64 // jobs a second, however many are in flight; 0 for a closed loop
}

// maxClients limits the connections that offer jobs at a rate.
const maxClients = 4096

// send sends count requests to a cluster. It returns when all have ended.
func (r *fleetRig) send(ctx context.Context, w fleetWork, count int, c *fleetCluster) error {
	r.watchdog.Reset(fleetPatience)
	defer r.watchdog.Stop()
	firstUser, users := 0, cmp.Or(w.users, r.Users)
	if w.newUsers {
		firstUser, users = r.nextUser, count
		r.nextUser += count
	}
	route := func(i int) (*fleetNode, int) {
		user := firstUser + i%users
		return c.nodeFor(user, w), user
	}
	inFlight := r.C
	if c.saturated {
		inFlight *= len(c.nodes)
	}
	from, clients := r.run.ledger.Len(), min(count, (inFlight+3)/4)
	switch {
	case w.calls:
		return r.sendCalls(ctx, count, clients, route)
	case w.rate > 0:
		jobs := newOpenLoop(r.run.clk, schedule{start: r.run.clk.now(), rate: w.rate}, from, from+count)
		var group errgroup.Group
		group.Go(func() error { return jobs.run(ctx) })
		return errors.Join(r.sendJobs(ctx, jobs, count, maxClients, route), group.Wait())
	}
	r.run.tokens.reset(inFlight)
	return r.sendJobs(ctx, newClosedLoop(r.run.clk, r.run.tokens, from, from+count), count, clients, route)
}

// router returns the node and the user of the i-th request.
type router func(i int) (n *fleetNode, user int)

func (r *fleetRig) sendJobs(ctx context.Context, jobs arrivals, count, clients int, route router) error {
	from := r.run.ledger.Len()
	for range count {
		r.run.ledger.Add(r.run.clk.now())
	}
	l := load{ledger: r.run.ledger, clk: r.run.clk, retryDelay: 100 * time.Millisecond}
	err := r.eachClient(ctx, jobs, clients, func(seq int) error {
		n, user := route(seq - from)
		template := r.run.template
		template.host, template.first = n.Addr, user
		request, _ := template.append(nil, nil, seq)
		c := n.conns.take(n.Addr)
		defer n.conns.put(c)
		if c.nc == nil {
			r.dials.Add(1)
		}
		return l.submit(ctx, c, seq, request)
	})
	if err != nil {
		return err
	}
	return r.run.watch(ctx, nil, r.run.settled)
}

func (r *fleetRig) sendCalls(ctx context.Context, count, clients int, route router) error {
	chat := newChatRequest("localhost", "/via/openai"+chatPath, chatBody(fleetCallBytes, false)).bytes
	line, rest, _ := bytes.Cut(chat, []byte("\r\n"))
	return r.eachClient(ctx, newClosedLoop(r.run.clk, nil, 0, count), clients, func(i int) error {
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

// eachClient calls send for each arrival, from n clients. A client stops at its first error.
func (r *fleetRig) eachClient(ctx context.Context, a arrivals, n int, send func(seq int) error) error {
	var clients errgroup.Group
	for range n {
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
