package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// sessionFlags name a session.
type sessionFlags struct {
	Session nonEmpty `once:"" placeholder:"ID" help:"The session's ID, or its name at a site."`
	User    nonEmpty `once:"" placeholder:"ID" help:"The user whose session it is."`
	Route   nonEmpty `once:"" placeholder:"NAME" help:"The route of a site's session."`
	Host    nonEmpty `once:"" placeholder:"HOST" help:"The site's host, if its route serves several."`
}

func (f sessionFlags) name() client.SessionName {
	return client.SessionName{ID: string(f.Session), UserID: string(f.User), Route: string(f.Route), Host: string(f.Host)}
}

// wsAppendCommand writes a message into a session.
type wsAppendCommand struct {
	Payload string       `arg:"" help:"The message: JSON, or any other text. - reads it from the standard input."`
	Name    sessionFlags `embed:""`
	ID      nonEmpty     `once:"" placeholder:"ID" help:"The message's ID, which makes a repeat harmless (default: a random one)."`
	JSON    bool         `name:"json" help:"Print the node's response as JSON."`
	nodeFlags
}

func (c *wsAppendCommand) Run(p *process, node *client.Client) error {
	if c.Name.Session == "" {
		return fail(exitUsage, "--session is required")
	}
	message := []byte(c.Payload)
	if c.Payload == "-" {
		var err error
		if message, err = io.ReadAll(p.stdin); err != nil {
			return fmt.Errorf("read the input: %w", err)
		}
	}
	payload := protocol.RawPayload(message, !utf8.Valid(message))
	receipt, err := node.Append(context.Background(), c.Name.name(), cmp.Or(string(c.ID), rand.Text()), payload)
	if err != nil {
		return c.explain(err)
	}
	if c.JSON {
		return printJSON(p.stdout, receipt)
	}
	if receipt.Duplicate {
		fmt.Fprintln(p.stderr, "the session already has a message with this ID")
	}
	_, err = fmt.Fprintln(p.stdout, printable(receipt.StreamID))
	return err
}

func (*wsAppendCommand) examples() string {
	return `Examples:
  aquifer ws append --session demo '{"text":"hello"}'
  aquifer ws append --route chat --user ada --session chat-42 --id notice-7 'The export is ready.'

The command starts the session if need be, and prints the message's cursor once it is recorded.
`
}
