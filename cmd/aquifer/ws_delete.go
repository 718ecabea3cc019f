package main

import (
	"context"
	"fmt"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// wsDeleteCommand deletes a transcript.
type wsDeleteCommand struct {
	Session nonEmpty `once:"" placeholder:"ID" help:"The session whose transcript to delete."`
	Key     nonEmpty `once:"" placeholder:"KEY" help:"The session's key in GET /websocket/sessions, instead of --session."`
	nodeFlags
}

func (c *wsDeleteCommand) Run(p *process, node *client.Client) error {
	if (c.Session == "") == (c.Key == "") {
		return fail(exitUsage, "exactly one of --session and --key is required")
	}
	err := node.DeleteTranscript(context.Background(), client.TranscriptQuery{SessionID: string(c.Session), Key: string(c.Key)})
	if err != nil {
		return c.explain(err)
	}
	_, err = fmt.Fprintln(p.stdout, "deleted the transcript")
	return err
}

func (*wsDeleteCommand) examples() string {
	return `Examples:
  aquifer ws delete --session demo

A client that resumes gets a replay gap. A connected session goes on, and its later messages are recorded.
`
}
