package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// drainPollInterval is how often pause --wait reads the requests in flight.
const drainPollInterval = 500 * time.Millisecond

// pauseFlags are common to pause and resume.
type pauseFlags struct {
	Name  nonEmpty `arg:"" name:"name" help:"A route, a backend's name or address, HOST[:PORT], a URL, or pool@ID."`
	Route nonEmpty `once:"" placeholder:"ROUTE" help:"Look for the backend only in this route."`
	scopeFlags
	targetFlags
}

// set pauses or resumes what the flags name, and prints its state. isHost is false for a route or a backend.
func (f pauseFlags) set(p *process, remote *client.Client, paused bool) (_ client.TargetList, isHost bool, _ error) {
	ctx, name, route := context.Background(), string(f.Name), string(f.Route)
	if host := resolveRoute(ctx, remote, name); route == "" && host != name {
		name, route = host, name
	}
	list, err := remote.SetPausedIn(ctx, f.scope(client.ScopeRegion), name, route, paused)
	if err != nil {
		return list, false, f.explain(err)
	}
	shown := list
	shown.Backends = slices.DeleteFunc(slices.Clone(list.Backends), func(b client.BackendState) bool { return b.Name == client.WholeHost && route == "" })
	// Deploy scripts pause routes and backends, and must not stop halfway because another node is down. They get a warning.
	if isHost = route == "" && len(shown.Backends) == 0; isHost {
		shown.MissingNodes = nil // checkConfirmed reports them
	} else {
		list.MissingNodes = nil
	}
	switch unseen := len(list.Targets) == 0 || list.Targets[0].Target == ""; {
	case unseen && len(shown.Backends) > 0:
		shown.Targets = nil
		if len(list.Targets) == 0 {
			warnIfHostRuns(p, remote, f.scope(client.ScopeRegion), name)
		}
	case unseen && route == "" && list.PendingWebhooks == 0:
		warnIfUnused(p, remote, f.scope(client.ScopeRegion), name, ", and no such route or backend; aquifer status lists the names")
	}
	if list.PendingWebhooks > 0 {
		fmt.Fprintf(p.stderr, "resumed the webhooks to %s; this node has %d\n", printable(name), list.PendingWebhooks)
	}
	if !list.OnlyThisNode && (isHost || len(shown.Targets) > 0) {
		shown.Targets = f.summed(p, remote, f.scope(client.ScopeRegion), name, shown.Targets)
	}
	if list.OnlyThisNode && !f.Node {
		printWarnings(p, list, "only_this_node")
		list.OnlyThisNode, list.LeftOut = false, nil // no flag includes the others
	}
	if err := f.printList(p, shown); err != nil || !f.Fleet {
		return list, isHost, err
	}
	return list, isHost, reportFleetChange(p, remote, list)
}

// checkConfirmed returns an error if a node of the region may have missed a change.
func checkConfirmed(remote *client.Client, list client.TargetList) error {
	if len(list.MissingNodes) == 0 {
		return nil
	}
	advice := "They get it from the others when they are back. To confirm that, repeat the command then."
	isNode := func(name string) bool { return !strings.Contains(name, " ") } // unlike "region ams"
	if slices.ContainsFunc(list.MissingNodes, isNode) {
		if h, err := remote.Health(context.Background()); err == nil && h.Replication != nil {
			advice += "\nTo move the jobs of a node that is down: aquifer cluster takeover NODE"
		}
		advice += "\nIf a node's disk is gone: aquifer cluster forget NODE"
	}
	return fmt.Errorf("not confirmed by %s, whose jobs may not follow the change; the other nodes have it\n%s",
		printable(strings.Join(list.MissingNodes, ", ")), advice)
}

// reportFleetChange names the other regions that a change with --fleet has affected. It returns an error if one may have missed it.
func reportFleetChange(p *process, remote *client.Client, list client.TargetList) error {
	if len(list.OtherRegions) == 0 {
		fmt.Fprintln(p.stderr, "aquifer: warning: no other region uses the same address, so only this region is affected")
	}
	for _, state := range []string{"running", "draining", "paused"} {
		if names := printable(list.RegionsIn(state)); names != "" {
			fmt.Fprintln(p.stderr, state, "in", names)
		}
	}
	if silent := printable(list.RegionsIn("unknown")); silent != "" {
		return errors.Join(fmt.Errorf("not confirmed by every node of %s; the other regions have the change; "+
			"to confirm that those nodes have got it, repeat the command once they are back", silent),
			checkConfirmed(remote, list))
	}
	return nil
}

// flagAdvice names the flags that deal with each kind of warning about other regions.
var flagAdvice = map[string]string{
	"region_running": "; add --fleet to pause it there too, or --local if it is another server",
	"region_paused":  "; add --fleet to resume it there too",
	"region_unknown": "; --local ignores other regions",
}

// printWarnings prints the node's warnings of some kinds.
func printWarnings(p *process, list client.TargetList, kinds ...string) {
	for _, w := range list.Warnings {
		if slices.Contains(kinds, w.Kind) {
			fmt.Fprintln(p.stderr, "aquifer: warning:", printable(w.Text)+flagAdvice[w.Kind])
		}
	}
}

// pauseCommand stops dispatch to a host or a backend.
type pauseCommand struct {
	Wait  bool `help:"Wait until its requests in flight have finished, and up to five minutes for the answers on recorded WebSockets."`
	Local bool `xor:"scope" help:"Ignore other regions that use the same address."`
	pauseFlags
}

func (c *pauseCommand) Run(p *process, remote *client.Client) error {
	paused, isHost, err := c.set(p, remote, true)
	if err != nil {
		return err
	}
	if isHost && !c.Local {
		reportLeftOut(p, paused)
	}
	if c.Wait {
		err = c.wait(p, remote, paused)
	}
	if err = cmp.Or(err, checkConfirmed(remote, paused)); err != nil || c.Local {
		return err
	}
	if silent := printable(paused.RegionsIn("unknown")); isHost && silent != "" {
		return fmt.Errorf("paused in this region, but not confirmed by %s, which may use the same server or take over the jobs; "+
			"--local ignores other regions", silent)
	}
	printWarnings(p, paused, "region_running", "region_unknown")
	return nil
}

func (c *pauseCommand) wait(p *process, remote *client.Client, paused client.TargetList) error {
	ctx, shown := context.Background(), 0
	for {
		now, err := remote.ListTargets(ctx)
		if err != nil {
			return c.explain(err)
		}
		if c.Local {
			now.OtherRegions = nil
		}
		inFlight, empty, err := drainProgress(paused, now)
		if inFlight != shown && err == nil {
			fmt.Fprintf(p.stderr, "%d in flight\n", inFlight)
		}
		if empty || err != nil {
			return err
		}
		shown = inFlight
		ctxtime.Sleep(ctx, drainPollInterval)
	}
}

// drainProgress returns the requests that are now in flight at the targets and backends of a pause.
func drainProgress(paused, now client.TargetList) (inFlight int, empty bool, err error) {
	for _, t := range now.Targets {
		countedAsRoute := slices.ContainsFunc(paused.Backends, func(b client.BackendState) bool { return b.PoolID == t.Host })
		if len(paused.Targets) > 0 && t.Host == paused.Targets[0].Host && !countedAsRoute {
			inFlight += t.InFlight
		}
	}
	empty = inFlight == 0
	for _, b := range paused.Backends {
		at := slices.IndexFunc(now.Backends, func(other client.BackendState) bool { return other.PoolID == b.PoolID && other.Name == b.Name })
		if at < 0 {
			return 0, false, fmt.Errorf("backend %s was resumed or removed meanwhile", printable(b.Name))
		}
		inFlight += now.Backends[at].InFlight
		empty = empty && now.Backends[at].State == "paused"
	}
	now.Backends = paused.Backends
	for _, r := range now.RegionStates() {
		if r.State == "draining" {
			inFlight += r.InFlight
			empty = false
		}
	}
	if left := now.RegionWarnings(true); empty && len(left) > 0 {
		err = errors.New(printable(left[0].Text) + flagAdvice[left[0].Kind])
	}
	if empty && len(paused.Backends) > 0 && len(now.MissingNodes) > 0 {
		err = fmt.Errorf("the backend is empty, except for any requests of %s", printable(strings.Join(now.MissingNodes, ", ")))
	}
	return inFlight, empty, err
}

// resumeCommand ends a pause.
type resumeCommand struct{ pauseFlags }

func (c *resumeCommand) Run(p *process, remote *client.Client) error {
	resumed, isHost, err := c.set(p, remote, false)
	if isHost {
		reportLeftOut(p, resumed)
	}
	if err == nil {
		err = checkConfirmed(remote, resumed)
	}
	if err != nil || c.Fleet {
		return err
	}
	printWarnings(p, resumed, "region_paused")
	return nil
}

func (*pauseCommand) examples() string {
	return `Examples:
  aquifer targets pause api.example.com
  aquifer targets pause gpu-2 --wait        drain a backend
  aquifer targets pause 10.0.0.7:8000

Requests in flight finish. New work goes to other backends or waits, and its deadlines still apply.
A route's name wins over a backend's. A pause covers the region's cluster, and that of a loopback host
only the node at --server. It survives restarts. With tokens, it needs an admin token.
The exit code is 1 if a node that may run or hold jobs has not confirmed the pause of a host.
A backend's HOST[:PORT] also pauses that host for jobs, so resume it by the same address.
If another region sends to the same address, --wait fails without --fleet or --local.
`
}

func (*resumeCommand) examples() string {
	return `Examples:
  aquifer targets resume api.example.com
  aquifer targets resume gpu-2

It also ends the waits that a target or a webhook receiver has asked for with Retry-After, and sends
the scheduled retries at the host's pace.
`
}
