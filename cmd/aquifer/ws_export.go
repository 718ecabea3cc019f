package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// transcriptFlags select a transcript.
type transcriptFlags struct {
	Name   sessionFlags `embed:""`
	Key    nonEmpty     `once:"" placeholder:"KEY" help:"The session's key in aquifer ws list, instead of --session."`
	Node   bool         `xor:"scope" help:"Only the node at --server."`
	Region bool         `xor:"scope" help:"Every node of its region."`
	Fleet  bool         `xor:"scope" help:"Every node of every region. This is the default."`
}

func (f transcriptFlags) scope() string {
	return scopeFlags{Node: f.Node, Region: f.Region, Fleet: f.Fleet}.scope("")
}

func (f transcriptFlags) query() (client.TranscriptQuery, error) {
	n := f.Name.name()
	if (n.ID == "") == (f.Key == "") {
		return client.TranscriptQuery{}, errors.New("exactly one of --session and --key is required")
	}
	return client.TranscriptQuery{
		SessionID: n.ID, UserID: n.UserID, Route: n.Route, Host: n.Host, Key: string(f.Key), Scope: f.scope(),
	}, nil
}

// wsExportCommand prints a transcript.
type wsExportCommand struct {
	Which transcriptFlags `embed:""`
	After nonEmpty        `placeholder:"CURSOR" help:"Export only what follows this cursor (default: everything)."`
	nodeFlags
}

func (c *wsExportCommand) Run(p *process, node *client.Client) error {
	query, err := c.Which.query()
	if err != nil {
		return fail(exitUsage, "%w", err)
	}
	query.After = string(c.After)
	lines, err := node.Transcript(context.Background(), query)
	if err != nil {
		return c.explain(err)
	}
	defer func() { _ = lines.Close() }()
	return copyTranscript(p.stdout, p.stderr, lines)
}

// copyTranscript copies whole lines up to the end line, and returns an error if that line does not arrive.
func copyTranscript(out, notes io.Writer, from io.Reader) error {
	in, resume := bufio.NewReader(from), ""
	for {
		var line struct {
			Kind, Cursor, Error string
			Missing             uint64
		}
		text, err := in.ReadBytes('\n')
		if err == nil {
			err = json.Unmarshal(text, &line)
		}
		if err != nil {
			return fmt.Errorf("the export is incomplete: %w%s", err, resume)
		}
		if _, err := out.Write(escapeUnprintable(text)); err != nil {
			return err
		}
		switch line.Kind {
		case "record":
			resume = "\nContinue with --after " + display.ShellWord(line.Cursor)
		case "trimmed":
			fmt.Fprintf(notes, "the transcript was trimmed: the export lacks %s\n", plural(int(line.Missing), "earlier record"))
		case "error":
			return fmt.Errorf("the export is incomplete: %s%s", printable(line.Error), resume)
		case "end":
			return nil
		}
	}
}

// escapeUnprintable escapes the characters that JSON allows in a string but a terminal may act on. The JSON value is unchanged.
func escapeUnprintable(line []byte) []byte {
	escaped := make([]byte, 0, len(line))
	for _, r := range string(line) {
		if r < 0x7f || unicode.IsPrint(r) {
			escaped = utf8.AppendRune(escaped, r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			escaped = fmt.Appendf(escaped, `\u%04x`, unit)
		}
	}
	return escaped
}

func (*wsExportCommand) examples() string {
	return `Examples:
  aquifer ws export --session demo > demo.jsonl
  aquifer ws export --route chat --user ada --session chat-42
  aquifer ws export --session demo | jq 'select(.type == "event").payload'

The last line of a whole export has the kind "end". Without it, the command exits with 1.
`
}
