package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// wsDeleteCommand deletes one transcript, or all of a user.
type wsDeleteCommand struct {
	Which transcriptFlags `embed:""`
	nodeFlags
}

func (c *wsDeleteCommand) Run(p *process, node *client.Client) error {
	if user := c.Which.Name.User; user != "" && c.Which.Key == "" && c.Which.Name == (sessionFlags{User: user, Host: c.Which.Name.Host}) {
		return c.deleteOfUser(p, node, string(user))
	}
	query, err := c.Which.query()
	if err != nil {
		return fail(exitUsage, "%w, or only --user for all of a user's sessions", err)
	}
	if err := node.DeleteTranscript(context.Background(), query); err != nil {
		return c.explain(err)
	}
	_, err = fmt.Fprintln(p.stdout, "deleted the transcript")
	return err
}

func (c *wsDeleteCommand) deleteOfUser(p *process, node *client.Client, user string) error {
	query := client.SessionQuery{UserID: user, Host: string(c.Which.Name.Host), Scope: c.Which.scope()}
	done, err := node.DeleteSessions(context.Background(), query)
	if err != nil {
		return c.explain(err)
	}
	_, err = fmt.Fprintln(p.stdout, "deleted", plural(done.Deleted, "session"))
	noteUncovered(p.stderr, done, user)
	return err
}

// noteUncovered reports what a deletion has left, and the command that finds it.
func noteUncovered(w io.Writer, done client.SessionDeletion, user string) {
	if n := done.Unattributed; n > 0 {
		fmt.Fprintf(w, "kept %s whose user is unknown; see aquifer ws list in each region\n", plural(n, "session"))
	}
	if n := done.PendingJobs; n > 0 {
		fmt.Fprintf(w, "%s will still write to a session; see aquifer job list --fleet --user %s, and delete again later\n",
			plural(n, "unfinished job"), display.ShellWord(user))
	}
	if len(done.OtherRegions) > 0 {
		fmt.Fprintf(w, "left out %s; --fleet includes all regions\n", printable(strings.Join(done.OtherRegions, ", ")))
	}
}

func (*wsDeleteCommand) examples() string {
	return `Examples:
  aquifer ws delete --session demo
  aquifer ws delete --route chat --user ada --session chat-42
  aquifer ws delete --user ada

The last example deletes all of a user's sessions, and says what it could not cover.
Add --host if the user's ID is in use at several hosts of a route.
A client that resumes gets a replay gap. A connected session goes on, and its later messages are recorded.
`
}
