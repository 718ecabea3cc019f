package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// filterFlags select the jobs to list, cancel, redrive or delete. A command that rejects some states sets the
// help variables statuses and deliveries.
type filterFlags struct {
	User           nonEmpty       `once:"" help:"Only jobs of this user." placeholder:"NAME"`
	Status         nonEmpty       `once:"" help:"Only jobs in this status: ${statuses=queued, completed or failed}." placeholder:"STATUS"`
	To             nonEmpty       `once:"" name:"target" help:"Only jobs for this target: its host, or its URL without a path." placeholder:"HOST[:PORT]"`
	ResponseStatus nonEmpty       `once:"" help:"Only jobs whose latest response had this status, such as 401 or 4xx." placeholder:"CODE"`
	Reason         nonEmpty       `once:"" help:"Only jobs whose failure reason starts with this text." placeholder:"TEXT"`
	KeyPrefix      nonEmpty       `once:"" help:"Only jobs whose idempotency key starts with this text." placeholder:"TEXT"`
	OrderKey       nonEmpty       `once:"" help:"Only jobs with this order key." placeholder:"TEXT"`
	Group          nonEmpty       `once:"" help:"Only the members of this group of the user, and the jobs after it. It needs --user or a user token." placeholder:"NAME"`
	Hook           nonEmpty       `once:"" name:"webhook" help:"Only jobs whose delivery is in this state: ${deliveries=none, pending}, delivered, rejected, failed or skipped." placeholder:"STATE"`
	Receiver       nonEmpty       `once:"" help:"Only jobs whose webhook goes to this host." placeholder:"HOST[:PORT]"`
	Since          *time.Duration `once:"" help:"Only jobs that finished, or are unfinished and were accepted, within this time, such as 30m or 7d." placeholder:"TIME"`
	Until          *time.Duration `once:"" help:"Like --since, but only jobs that are older than this." placeholder:"TIME"`
	Scope          filterScope    `embed:""`
}

// filterScope chooses the nodes whose jobs a filter selects.
type filterScope struct {
	Node   bool `xor:"scope" aliases:"local" help:"Only jobs of the node at --server. --local is the same."`
	Region bool `xor:"scope" help:"The jobs of every node of its region. This is the default without --user."`
	Fleet  bool `xor:"scope" help:"The jobs of every node of every region. This is the default with --user."`
}

// narrows reports whether a flag other than those of the scope is given.
func (f filterFlags) narrows() bool { return f != filterFlags{Scope: f.Scope} }

// query checks the flags and converts them.
func (f filterFlags) query() (client.Query, error) {
	q := client.Query{
		UserID: string(f.User), Status: job.Status(f.Status), Target: string(f.To), Webhook: job.WebhookState(f.Hook),
		ResponseStatus: string(f.ResponseStatus), Reason: string(f.Reason), KeyPrefix: string(f.KeyPrefix), OrderKey: string(f.OrderKey),
		Receiver: string(f.Receiver), Scope: scopeFlags(f.Scope).scope(""), LeftOut: new([]string),
		Group: string(f.Group), Totals: new(client.Totals),
	}
	if q.UserID != "" {
		q.Scope = cmp.Or(q.Scope, client.ScopeFleet) // v0.13.0 has another default
	}
	switch states := job.WebhookStates(); {
	case q.Status != "" && q.Status != job.Queued && !q.Status.Ended():
		return q, fail(exitUsage, "--status must be queued, completed or failed, got %q", f.Status)
	case q.Webhook != "" && !slices.Contains(states, q.Webhook):
		return q, fail(exitUsage, "--webhook must be one of %v, got %q", states, f.Hook)
	}
	if f.Since != nil {
		q.Since = time.Now().Add(-*f.Since)
	}
	if f.Until != nil {
		q.Until = time.Now().Add(-*f.Until)
	}
	return q, nil
}

// noteLeftOut names the regions that a finished query has left out, unless a flag has asked for that.
func (f filterFlags) noteLeftOut(stderr io.Writer, q client.Query) {
	switch {
	case q.Scope == client.ScopeFleet:
		for _, region := range *q.LeftOut {
			_, _ = fmt.Fprintf(stderr, "aquifer: warning: the emptied %s has not responded; "+
				"if it still runs, it may have jobs that match\n", printable(region))
		}
	case f.Scope == (filterScope{}) && len(*q.LeftOut) > 0:
		_, _ = fmt.Fprintf(stderr, "aquifer: left out %s; --fleet includes all regions\n", printable(strings.Join(*q.LeftOut, ", ")))
	}
}

// noteStored says that a finished change is stored for absent nodes, unless its error does.
func noteStored(stderr io.Writer, q client.Query, err error) {
	if id := q.Totals.OperationID; id != "" && err == nil {
		_, _ = fmt.Fprintf(stderr, "stored as operation %s for the absent nodes, which apply it when they return; "+
			"see aquifer operations\n", printable(id))
	}
}

// noteOldest reports the age of the oldest job that a finished query has redriven or redelivered.
func noteOldest(stderr io.Writer, q client.Query) {
	if at := q.Totals.Oldest; !at.IsZero() {
		age := max(time.Since(at), 0).Round(time.Second)
		_, _ = fmt.Fprintf(stderr, "the oldest job was accepted %s ago, at %s\n", age, at.Format(time.DateTime))
	}
}

// progressInterval is how often a long cancellation or redrive reports its count.
const progressInterval = 2 * time.Second

// printAll prints the results of a cancellation or a redrive by filter, and then their number with noun and verb. It waits out
// temporary rejections.
func printAll[T any](stderr io.Writer, noun, verb string, results iter.Seq2[T, error], show func(T) error) error {
	count, reported := 0, time.Now()
	var down outage
	for result, err := range results {
		down.record(err)
		if rejection, ok := temporary(err); ok && !down.tooLong() {
			_, _ = fmt.Fprintf(stderr, "%s %s; waiting %s: %s\n", plural(count, noun), verb, retryWait(rejection), printable(rejection.Detail))
			<-time.After(retryWait(rejection))
			continue
		}
		if responseLost(err) {
			err = fmt.Errorf("%w\nThe outcome is unknown: the node may have %s more. Run the command again", err, verb)
		}
		if err == nil {
			err = show(result)
		}
		if err != nil {
			if count > 0 {
				_, _ = fmt.Fprintf(stderr, "%s %s so far\n", plural(count, noun), verb)
			}
			return err
		}
		if count++; time.Since(reported) >= progressInterval {
			reported = time.Now()
			_, _ = fmt.Fprintf(stderr, "%s %s so far\n", plural(count, noun), verb)
		}
	}
	_, err := fmt.Fprintf(stderr, "%s %s\n", plural(count, noun), verb)
	return err
}

// responseLost reports whether a request may have reached the node, but has got no response from it.
func responseLost(err error) bool {
	if network, ok := errors.AsType[*net.OpError](err); ok {
		return network.Op != "dial"
	}
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, context.DeadlineExceeded) ||
		errors.Is(err, errNoResponse)
}

// explainFilter is explain for a command with a filter.
func (f nodeFlags) explainFilter(err error) error {
	if skipped, ok := errors.AsType[*client.SkippedNodesError](err); ok {
		if skipped.OperationID != "" {
			return fail(exitFailed, "%s\naquifer operations shows which nodes have yet to apply it.",
				printable(skipped.Error()))
		}
		isRegion := func(name string) bool { return strings.HasPrefix(name, "region ") }
		if slices.ContainsFunc(slices.Collect(maps.Keys(skipped.Nodes)), isRegion) {
			return fail(exitFailed, "%s\nSee aquifer fleet. Run the command again once that region responds, or is taken over.", printable(skipped.Error()))
		}
		if skipped.Away {
			return fail(exitFailed, "%s\nStart that node or take it over, and run the command again. If its disk is gone: aquifer cluster forget NODE",
				printable(skipped.Error()))
		}
		return fail(exitTryLater, "%s\nRun the command again later, or at that node with --server and --node.", printable(skipped.Error()))
	}
	return f.explain(err)
}

// printJobID returns a function that prints a job's ID on a line.
func printJobID(stdout io.Writer, asJSON bool) func(id string) error {
	return func(id string) error {
		if asJSON {
			return printJSON(stdout, map[string]string{"job_id": id})
		}
		_, err := fmt.Fprintln(stdout, id)
		return err
	}
}
