package main

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"io"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/display"
)

// printable makes untrusted text safe to write to a terminal.
func printable(s string) string { return display.Text(s) }

// excerptRunes is the number of characters of a body that an excerpt shows.
const excerptRunes = 120

// excerpt returns the start of a body, quoted on one line. body and encoding are the fields of the JSON response.
func excerpt(body, encoding string) string {
	if body == "" {
		return "no body"
	}
	start, n := body, 0
	for i := range body {
		if n++; n > excerptRunes {
			start = body[:i]
			break
		}
	}
	text := fmt.Sprintf("%q", start)
	if len(start) < len(body) {
		text += "..."
	}
	if encoding != "" {
		text = encoding + " " + text
	}
	return text
}

// formatClock formats Unix milliseconds as a local time of day.
func formatClock(ms int64) string { return time.UnixMilli(ms).Format("15:04:05.000") }

// formatEstimate formats a duration in milliseconds, rounded to 100 ms.
func formatEstimate(ms int64) string {
	return (time.Duration(ms) * time.Millisecond).Round(100 * time.Millisecond).String()
}

func plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// printJSON writes v as JSON with a trailing newline. The output is one line unless options request more.
func printJSON(w io.Writer, v any, options ...json.Options) error {
	options = append(options, json.Deterministic(true), jsontext.AllowInvalidUTF8(true))
	raw, err := json.Marshal(v, options...)
	if err != nil {
		return err
	}
	_, err = w.Write(append(escapeUnprintable(raw), '\n'))
	return err
}
