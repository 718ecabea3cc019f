package main

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/prometheus/procfs"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// settleTime lets every node probe every other after a change of the membership.
	settleTime = 6 * time.Second
	// largeReads is how many requests measure each kind of read.
	largeReads = 20
)

// largeCluster holds the figures of one large cluster.
type largeCluster struct {
	Provider string `json:"provider"`
	Nodes    int    `json:"nodes"`
	// The idle figures are for one node, except Valkey's. CPU time is in milliseconds a second.
	IdleCPU       float64 `json:"idle_cpu_ms_per_second"`
	IdleValkeyCPU float64 `json:"idle_valkey_cpu_ms_per_second"`
	IdleBytes     float64 `json:"idle_bytes_per_second"`
	IdleRSS       float64 `json:"idle_rss_bytes"`
	// Join and Kill are the seconds until all nodes list the right number of members.
	Join     float64     `json:"join_seconds"`
	Kill     float64     `json:"kill_seconds"`
	Requests []largeCost `json:"requests"`
}

// largeCost is what one client request of a kind causes in a large cluster.
type largeCost struct {
	Work string `json:"work"`
	peerRequests
}

// largeRun measures one large cluster.
type largeRun struct {
	*fleetRig
	cluster *fleetCluster
	figures largeCluster
}

func (r *fleetRig) measureLarge(ctx context.Context, provider string) (largeCluster, error) {
	c := &fleetCluster{build: r.builds()[0], provider: provider}
	l := &largeRun{fleetRig: r, cluster: c, figures: largeCluster{Provider: provider, Nodes: r.Nodes}}
	fmt.Fprintf(r.log, "%s: starting %d nodes\n", provider, r.Nodes)
	began := time.Now()
	if err := r.startCluster(ctx, c, r.Nodes); err != nil {
		return l.figures, err
	}
	fmt.Fprintf(r.log, "%s: all nodes list each other after %.0f s\n", provider, time.Since(began).Seconds())
	for _, step := range []func(context.Context) error{l.idle, l.steady, l.join, l.kill} {
		if err := step(ctx); err != nil {
			return l.figures, err
		}
	}
	return l.figures, nil
}

func (l *largeRun) idle(ctx context.Context) error {
	ctxtime.Sleep(ctx, settleTime)
	before, err := l.cluster.usage(ctx)
	if err != nil {
		return err
	}
	sent, err := loopbackBytesDuring(func() error { ctxtime.Sleep(ctx, l.Idle); return ctx.Err() })
	if err != nil {
		return err
	}
	after, err := l.cluster.usage(ctx)
	f, used, nodes, seconds := &l.figures, after.minus(before), float64(l.Nodes), l.Idle.Seconds()
	f.IdleCPU, f.IdleValkeyCPU = float64(used.cpu().Milliseconds())/seconds/nodes, float64(used.valkeyCPU.Milliseconds())/seconds
	f.IdleBytes, f.IdleRSS = sent/seconds/nodes, float64(used.rss)/nodes
	return err
}

func (l *largeRun) steady(ctx context.Context) error {
	for _, name := range []string{"user's first job", "later job"} {
		if err := l.jobs(ctx, fleetWork{name: name}); err != nil {
			return err
		}
	}
	if err := l.reads(ctx, "result that is not there yet", "/results?user_id="+userID(0)+"&idempotent_key=none"); err != nil {
		return err
	}
	return l.reads(ctx, "unknown job ID", "/jobs/"+job.ID{1}.String())
}

func (l *largeRun) join(ctx context.Context) error {
	began := time.Now()
	if err := l.addNode(ctx, l.cluster); err != nil {
		return err
	}
	if err := l.cluster.awaitMembers(ctx); err != nil {
		return err
	}
	l.figures.Join = time.Since(began).Seconds()
	ctxtime.Sleep(ctx, settleTime)
	return l.jobs(ctx, fleetWork{name: "later job, after a join"})
}

func (l *largeRun) kill(ctx context.Context) error {
	c, began := l.cluster, time.Now()
	c.nodes[len(c.nodes)-1].Kill()
	c.nodes = c.nodes[:len(c.nodes)-1]
	if err := c.awaitMembers(ctx); err != nil {
		return err
	}
	l.figures.Kill = time.Since(began).Seconds()
	return l.jobs(ctx, fleetWork{name: "user's first job, after a kill", newUsers: true})
}

// jobs sends one job for each user to any node.
func (l *largeRun) jobs(ctx context.Context, w fleetWork) error {
	return l.count(ctx, w.name, l.Users, func() error { return l.send(ctx, w, l.Users, l.cluster) })
}

// reads sends requests for an item that no node has.
func (l *largeRun) reads(ctx context.Context, name, path string) error {
	return l.count(ctx, name, largeReads, func() error {
		for range largeReads {
			resp, err := harness.Get(ctx, "http://"+l.cluster.nodeFor(0, fleetWork{}).Addr+path)
			if err != nil {
				return err
			}
			if resp.Status != http.StatusNotFound {
				return fmt.Errorf("GET %s: status %d %.200s", path, resp.Status, resp.Body)
			}
		}
		return nil
	})
}

// count calls send, which makes n requests, and records the requests between nodes that each causes.
func (l *largeRun) count(ctx context.Context, name string, n int, send func() error) error {
	before, err := peerRequestsOf(ctx, l.cluster)
	if err != nil {
		return err
	}
	if err := send(); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	after, err := peerRequestsOf(ctx, l.cluster)
	l.figures.Requests = append(l.figures.Requests, largeCost{name, after.since(before, n)})
	return err
}

// loopbackBytesDuring returns how many bytes all processes send on the loopback interface while do runs, with their IP headers.
func loopbackBytesDuring(do func() error) (float64, error) {
	self, err := procfs.Self()
	if err != nil {
		return 0, err
	}
	before, err := self.NetDev()
	if err != nil {
		return 0, err
	}
	if err := do(); err != nil {
		return 0, err
	}
	after, err := self.NetDev()
	return float64(after["lo"].TxBytes - before["lo"].TxBytes), err
}
