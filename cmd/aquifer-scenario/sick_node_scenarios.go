package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	nodeclient "github.com/aquifer-fleet/aquifer/node/client"
)

func (mix releaseMix) scenarios() []scenario {
	return []scenario{
		{name: "disk-full", about: "a node's disk is full; needs a mount namespace", script: mix.script(sickWithFullDisk)},
		{name: "disk-stalled", about: "a node's file system is frozen; needs root", script: mix.script(sickWithStalledDisk), ownVolume: true},
		{name: "uncallable", about: "no peer can call a node", script: mix.script(uncallable)},
		{name: "frozen", about: "one of two nodes is suspended under calls to /proxy", script: mix.script(frozenUnderCalls), nodes: 2},
		{name: "silent-owner", about: "the owner of a site's route is suspended", script: mix.script(silentOwner)},
		{name: "no-egress", about: "a node cannot connect to the target", script: mix.script(noEgress)},
		{name: "killed-briefly", about: "a node is killed for 3 s, and clients retry their calls to /proxy", script: mix.script(killedBriefly)},
		{name: "frozen-briefly", about: "a node is suspended for 8 s with GETs of /proxy in flight", script: mix.script(frozenBriefly)},
		{name: "peer-restarted", about: "a dead node's jobs are cancelled at a peer that has restarted", script: mix.script(peerRestarted)},
		{name: "new-id", about: "a node with a new ID takes a dead node's volume", script: mix.script(volumeUnderNewID), nodes: 4, replicated: true},
		{name: "cloned", about: "a node starts on a snapshot of a running node's volume", script: mix.script(clonedVolume), nodes: 4},
	}
}

// probeDuring probes the peer during a fault. Meanwhile, clients that retry submit jobs for the ledger.
func (c *sickCluster) probeDuring(inject, heal step, all ...*series) step {
	var probes []step
	for _, s := range all {
		probes = append(probes, c.probe(s))
	}
	fault := func(ctx context.Context) error {
		end := c.disturb("sick", c.sick.id)
		defer end()
		err := inOrder(inject, after(avoidWithin), together(probes...))(ctx)
		return errors.Join(err, heal(context.WithoutCancel(ctx)))
	}
	return together(fault, c.newBatch("during", 40).submit(c.peer, 8*time.Second))
}

func sickWithFullDisk(c *sickCluster) step {
	return func(ctx context.Context) error {
		v, err := mountVolume(ctx, c.sick.Data(), 256)
		if err != nil {
			return err
		}
		defer v.unmount(ctx)
		defer c.sick.kill()
		return inOrder(c.begin, c.probeDuring(do(v.fill), do(v.empty), jobSeries("submissions", 0)), c.finish)(ctx)
	}
}

func sickWithStalledDisk(c *sickCluster) step {
	freeze, thaw := execute("fsfreeze", "--freeze", c.sick.volume()), execute("fsfreeze", "--unfreeze", c.sick.volume())
	// A node notices a stall only once it writes.
	first := jobSeries("first", 0)
	ran := eventually(func(context.Context) error {
		if c.backend.ran(first, 1) == 0 {
			return errors.New("the job that met the stall has not run")
		}
		return nil
	})
	write := inOrder(after(probeInterval), c.submitOne(first, 0), ran, after(time.Second)) // the backend closes with the scenario
	return inOrder(c.begin, together(write, c.probeDuring(inOrder(freeze, after(probeInterval)), thaw, jobSeries("submissions", 0))))
}

// submitOne sends one request of a series until it succeeds.
func (c *sickCluster) submitOne(s *series, i int) step {
	return eventually(func(ctx context.Context) error {
		_, err := c.send(ctx, s, i)
		return err
	})
}

func uncallable(c *sickCluster) step {
	cut := func() error {
		return c.eachPeer(c.sick.id, func(peer endpoint) error { return c.net.dropCalls(peer, c.sick.id) })
	}
	heal := func(ctx context.Context) error {
		c.net.heal(ctx)
		return nil
	}
	return inOrder(c.begin, c.probeDuring(do(cut), heal, &series{name: "submissions", path: "/jobs", method: http.MethodPost, mayDefer: true}))
}

func frozenUnderCalls(c *sickCluster) step {
	gets := &series{name: "GETs", path: "/proxy", method: http.MethodGet}
	posts := &series{name: "POSTs", path: "/proxy", method: http.MethodPost, mayDefer: true}
	return inOrder(c.begin, c.probeDuring(do(c.sick.Freeze), do(c.sick.Thaw), gets, posts))
}

func silentOwner(c *sickCluster) step {
	pages := &series{name: "pages", path: "/via/site/"}
	configure := func() (err error) {
		for _, m := range c.members {
			err = errors.Join(err, m.WriteConfig(fmt.Sprintf("%sroutes:\n  site: {url: %q, api: http, max_concurrent: 30}\n", rates, c.backend.url)))
		}
		return err
	}
	return inOrder(do(configure), c.begin, c.submitOne(pages, 0), func(ctx context.Context) error {
		var list struct {
			Routes []nodeclient.Route `json:"routes"`
		}
		if err := c.peer.read(ctx, "/routes", &list); err != nil {
			return err
		}
		owner := slices.IndexFunc(c.members, func(m *member) bool { return len(list.Routes) == 1 && list.Routes[0].OwnerID == string(m.id) })
		if owner < 0 {
			return fmt.Errorf("no node owns the route: %+v", list.Routes)
		}
		c.sick, c.peer = c.members[owner], c.members[(owner+1)%len(c.members)]
		return c.probeDuring(do(c.sick.Freeze), do(c.sick.Thaw), pages)(ctx)
	})
}

// noEgress gives the backend a name, because work for a loopback address never moves. On the sick node, the name has an address at
// which nothing listens.
func noEgress(c *sickCluster) step {
	const host = "backend.test"
	c.backend.url = strings.Replace(c.backend.url, "127.0.0.1", host, 1)
	jobs := jobSeries("jobs", 0)
	resolve := func() error {
		return errors.Join(c.sick.useHosts("127.0.0.2 "+host), c.peer.useHosts("127.0.0.1 "+host), c.members[2].useHosts("127.0.0.1 "+host))
	}
	return inOrder(do(resolve), c.begin, c.submitAll(jobs), func(ctx context.Context) error {
		if eventually(c.allRan(jobs))(ctx) != nil {
			c.sick.kill() // it would never become idle
		}
		c.expectNone(probeCount-c.backend.ran(jobs, 1), fmt.Sprint("jobs did not run within ", patience))
		return nil
	}, after(time.Second), c.ranAtMost(jobs, 1))
}

// useHosts makes the node start in a mount namespace of its own, in which /etc/hosts has only the given line.
func (m *member) useHosts(line string) (err error) {
	hosts := filepath.Join(m.Dir, "hosts")
	m.Args = []string{"--map-root-user", "--mount", "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$1"`, hosts, m.Path}
	m.Path, err = exec.LookPath("unshare")
	return errors.Join(err, os.WriteFile(hosts, []byte(line+"\n"), 0o600))
}

func (c *sickCluster) killSick(context.Context) error {
	c.kill(c.sick)
	return nil
}

func killedBriefly(c *sickCluster) step {
	return c.interruptCalls(http.MethodPost, inOrder(c.killSick, after(3*time.Second), c.sick.start))
}

func frozenBriefly(c *sickCluster) step {
	return c.interruptCalls(http.MethodGet, stall(c.sick.Supervisor, 8*time.Second))
}

// interruptCalls plays a fault while calls to /proxy are at the backend. Their clients retry, and no call may run three times.
func (c *sickCluster) interruptCalls(method string, fault step) step {
	calls := &series{name: method + "s" + slowSuffix, path: "/proxy", method: method}
	steps := []step{inOrder(after(time.Second), fault)}
	for i := range probeCount {
		steps = append(steps, c.submitOne(calls, i))
	}
	return inOrder(c.begin, together(steps...), after(5*time.Second), eventually(c.idle), c.allRan(calls), c.ranAtMost(calls, 2))
}

func peerRestarted(c *sickCluster) step {
	jobs := jobSeries("jobs", time.Hour)
	noticed := func(ctx context.Context) error { return c.awaitNotice(ctx, c.sick.id, time.Now(), patience) }
	cancel := func(ctx context.Context) error {
		c.expectNone(c.cancelAll(ctx, jobs, http.StatusNotFound), "cancellations got 404")
		return nil
	}
	return inOrder(
		c.begin, c.submitAll(jobs), c.killSick, noticed, do(c.peer.terminate), c.peer.start, cancel,
		c.sick.start, c.converged, after(avoidWithin), c.mustCancel(jobs),
	)
}

// volumeDelay keeps jobs waiting until another node has started on their volume.
const volumeDelay = 12 * time.Second

// eachRunsOnce waits for delayed jobs, and then for their repeats.
func (c *sickCluster) eachRunsOnce(jobs *series) step {
	ran := func(ctx context.Context) error { return await(ctx, startTimeout, c.allRan(jobs)) }
	return inOrder(ran, after(5*time.Second), c.ranAtMost(jobs, 1))
}

func volumeUnderNewID(c *sickCluster) step {
	jobs, successor := jobSeries("jobs", volumeDelay), c.members[initialNodes]
	successor.Path = c.node // a release need not open the store of the next
	move := func() error { return os.Rename(c.sick.Data(), successor.Data()) }
	return inOrder(c.begin, c.submitAll(jobs), c.killSick, do(move), successor.start, c.eachRunsOnce(jobs))
}

func clonedVolume(c *sickCluster) step {
	jobs, cancelled, clone := jobSeries("jobs", volumeDelay), jobSeries("cancelled-jobs", volumeDelay), c.members[initialNodes]
	clone.Path = c.node // a release need not open the store of the next
	snapshot := inOrder(do(c.sick.Freeze), execute("cp", "-a", c.sick.Data(), clone.Data()), do(c.sick.Thaw))
	return inOrder(
		c.begin, c.submitAll(jobs), c.submitAll(cancelled), snapshot, c.mustCancel(cancelled), clone.start,
		after(volumeDelay), do(clone.terminate), // it must not hand the jobs off either
		c.eachRunsOnce(jobs), c.ranAtMost(cancelled, 0),
	)
}
