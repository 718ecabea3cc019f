package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// wsExportCommand prints a transcript.
type wsExportCommand struct {
	Session nonEmpty `placeholder:"ID" help:"The session to export."`
	Key     nonEmpty `placeholder:"KEY" help:"The session's key in GET /websocket/sessions, instead of --session."`
	After   nonEmpty `placeholder:"CURSOR" help:"Export only what follows this cursor (default: everything)."`
	nodeFlags
}

func (c *wsExportCommand) Run(p *process, node *client.Client) error {
	if (c.Session == "") == (c.Key == "") {
		return fail(exitUsage, "exactly one of --session and --key is required")
	}
	query := client.TranscriptQuery{SessionID: string(c.Session), Key: string(c.Key), After: string(c.After)}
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
  aquifer ws export --session demo | jq 'select(.type == "event").payload'

The last line of a whole export has the kind "end". Without it, the command exits with 1.
`
}
