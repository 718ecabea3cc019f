package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// printEnvelope writes a message on one line, as JSON or for people.
func printEnvelope(w io.Writer, e protocol.Envelope, asJSON bool) error {
	var payload bytes.Buffer
	if json.Compact(&payload, e.Payload) == nil { // a backend may indent its payloads
		e.Payload = payload.Bytes()
	}
	if asJSON {
		_, err := w.Write(append(escapeUnprintable(e.AppendJSON(nil)), '\n'))
		return err
	}
	name := cmp.Or(string(e.State), string(e.Type))
	line := fmt.Sprintf("%s  %-16s  %s", time.Now().Format("15:04:05.000"), name, describeEnvelope(e))
	_, err := fmt.Fprintln(w, printable(strings.TrimSpace(line)))
	return err
}

func describeEnvelope(e protocol.Envelope) string {
	var parts []string
	add := func(present bool, format string, value any) {
		if present {
			parts = append(parts, fmt.Sprintf(format, value))
		}
	}
	add(!e.StreamID.IsZero(), "%s", e.StreamID)
	add(e.Reason != "", "%s", e.Reason)
	add(e.Code != 0, "code %d", e.Code)
	add(e.MessageID != "", "%s", e.MessageID)
	add(len(e.Payload) > 0, "%s", e.Payload)
	add(e.Detail != "", "%s", e.Detail)
	add(e.Epoch != "", "epoch %s", e.Epoch)
	add(!e.Oldest.IsZero(), "trimmed before %s", e.Oldest)
	add(e.Earlier > 0, "%d earlier", e.Earlier)
	add(e.Position > 0, "position %d", e.Position)
	add(e.RetryAfterMS > 0, "retry in %s", formatEstimate(e.RetryAfterMS))
	return strings.Join(parts, "  ")
}
