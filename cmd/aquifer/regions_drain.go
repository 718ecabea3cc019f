package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
)

const (
	regionPollInterval = 500 * time.Millisecond
	// drainPatience is how long --wait goes on while the drain is blocked, which a restarting node also causes.
	drainPatience = 15 * time.Second
)

// drainRegionCommand retires a region.
type drainRegionCommand struct {
	Region nonEmpty `arg:"" name:"region" help:"The region to drain."`
	Wait   bool     `help:"Wait until nothing is left in the region."`
	All    bool     `help:"Also move the jobs for private and loopback addresses, which may be other servers in the new region."`
	JSON   bool     `name:"json" help:"Print the node's last response as JSON."`
	nodeFlags
}

func (c *drainRegionCommand) Run(p *process, node *client.Client) error {
	move, err := node.DrainRegion(context.Background(), string(c.Region), c.All)
	if err == nil && c.Wait {
		move, err = c.await(p, node, move)
	}
	switch {
	case err != nil:
		return c.explain(err)
	case c.JSON:
		err = printJSON(p.stdout, move)
	case move.Done:
		_, err = fmt.Fprintf(p.stdout, "%s is drained: %s has its jobs and results, and you can stop its nodes\n", c.Region, printable(move.To))
	case !c.Wait:
		_, err = fmt.Fprintf(p.stdout, "draining %s; repeat the command with --wait before you stop its nodes\n", c.Region)
	}
	if err == nil && c.Wait && !move.Done {
		return notAllMoved(move)
	}
	return err
}

func (c *drainRegionCommand) await(p *process, node *client.Client, move client.RegionMove) (_ client.RegionMove, err error) {
	shown, progressAt := 0, time.Now()
	var rate drainRate
	for err == nil && !move.Done && time.Since(progressAt) < drainPatience {
		<-time.After(regionPollInterval)
		if move, err = node.RegionDrain(context.Background(), string(c.Region)); !move.Blocked || move.Left < shown {
			progressAt = time.Now()
		}
		if move.Left != shown && move.Left > 0 {
			if len(move.Obstacles) > 0 { // some of the work will not move at any rate
				rate = drainRate{}
			}
			fmt.Fprintf(p.stderr, "jobs, webhooks and transcripts left in %s: %d%s\n", c.Region, move.Left, rate.timeLeft(move.Left, time.Now()))
		}
		shown = move.Left
	}
	return move, err
}

// drainRate measures a drain from its highest count, because the nodes of a region begin to report one after another.
type drainRate struct {
	most int
	at   time.Time
}

// timeLeft returns the end of a progress line, which is empty until the count has fallen.
func (r *drainRate) timeLeft(left int, now time.Time) string {
	if left >= r.most {
		r.most, r.at = left, now
		return ""
	}
	perJob := now.Sub(r.at) / time.Duration(r.most-left)
	return fmt.Sprintf(" (about %v)", max(perJob*time.Duration(left), time.Second).Round(time.Second))
}

func notAllMoved(move client.RegionMove) error {
	lines := []string{"work is left in " + printable(move.Region) + ":"}
	for _, obstacle := range move.Obstacles {
		lines = append(lines, "  "+printable(obstacle)+".")
	}
	return fail(exitFailed, "%s", strings.Join(lines, "\n"))
}

func (*drainRegionCommand) examples() string {
	return `Examples:
  aquifer regions drain ams --wait

The region fails readiness, and hands its jobs, results and webhooks to the nearest region. Send the
command to a node of any region. With --wait, the exit code is 0 once nothing is left, and 1 if
something cannot move. The drain goes on after that, and after a restart.

Try next: aquifer regions resume ams
`
}

// resumeRegionCommand undoes a drain.
type resumeRegionCommand struct {
	Region nonEmpty `arg:"" name:"region" help:"The drained region."`
	nodeFlags
}

func (c *resumeRegionCommand) Run(p *process, node *client.Client) error {
	if err := node.ResumeRegion(context.Background(), string(c.Region)); err != nil {
		return c.explain(err)
	}
	_, err := fmt.Fprintf(p.stdout, "%s is no longer drained\n", c.Region)
	return err
}

func (*resumeRegionCommand) examples() string {
	return `Examples:
  aquifer regions resume ams

The region becomes ready and keeps its new jobs. Those that have moved stay in their new region.
`
}
