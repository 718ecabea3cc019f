package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// delete runs aquifer user ID --delete.
func (c *userCommand) delete(p *process, node *client.Client) error {
	done, err := node.DeleteUser(context.Background(), string(c.ID), string(c.Host))
	response, _ := errors.AsType[*client.Error](err)
	switch {
	case response != nil && response.Status == http.StatusConflict:
		return fail(exitUsage, "%s\nName one with --host.", response.Fault.Detail)
	case err != nil:
		return c.explainNewRoute(err)
	case c.JSON:
		err = printJSON(p.stdout, done)
	default:
		err = printRemoved(p.stdout, done.Removed)
	}
	for _, n := range done.SkippedNodes {
		_, _ = fmt.Fprintf(p.stderr, "not finished at %s: %s\n", printable(n.NodeID), printable(n.Error))
	}
	if done.OperationID != "" {
		_, _ = fmt.Fprintf(p.stderr, "the deletion is stored as operation %s, and absent nodes apply it when they return\n",
			printable(done.OperationID))
	}
	switch {
	case err != nil || !done.MayStillRun:
		return err
	case done.OperationID == "":
		return fail(exitTryLater, "the deletion is not stored, and the user's jobs may still run there; repeat the command")
	}
	return fail(exitFailed, "the user's jobs may still run there until then")
}

func printRemoved(w io.Writer, n client.UserCounts) error {
	_, err := fmt.Fprintf(w, `jobs deleted:            %d (%d cancelled first)
webhooks dropped:        %d
idempotency keys freed:  %d
batches deleted:         %d
files deleted:           %d
sessions deleted:        %d
usage rows renamed:      %d
`, n.Jobs, n.CancelledJobs, n.Webhooks, n.IdempotencyKeys, n.Batches, n.Files, n.Sessions, n.UsageRows)
	return err
}
