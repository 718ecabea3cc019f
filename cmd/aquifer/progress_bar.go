package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"
)

// progressReader reports how much has been read: as a bar on a terminal, and otherwise as a line each second. It fails once ctx ends.
type progressReader struct {
	ctx         context.Context
	source      io.Reader
	out         io.Writer
	live        bool
	done, total int64 // nothing is reported while total is zero
	reported    time.Time
}

func newProgressReader(ctx context.Context, source io.Reader, out io.Writer) *progressReader {
	return &progressReader{ctx: ctx, source: source, out: out, live: isTerminal(out), reported: time.Now()}
}

func (r *progressReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := r.source.Read(p)
	r.done += int64(n)
	if since := time.Since(r.reported); r.total > 0 && (since >= time.Second || r.live && since >= 100*time.Millisecond) {
		r.reported = time.Now()
		fmt.Fprint(r.out, r.line())
	}
	return n, err
}

func (r *progressReader) line() string {
	done := min(r.done, r.total)
	text := fmt.Sprintf("%s of %s", formatSize(done), formatSize(r.total))
	if !r.live {
		return text + "\n"
	}
	return "\r" + formatBar(done, r.total, 30) + "  " + text
}

func formatBar(done, total int64, width int) string {
	filled := int(float64(done) / float64(total) * float64(width))
	return strings.Repeat("█", filled) + strings.Repeat("░", width-filled)
}

// erase removes the bar.
func (r *progressReader) erase() {
	if r.live {
		fmt.Fprint(r.out, "\r\x1b[K")
	}
}

func formatSize(bytes int64) string { return fmt.Sprintf("%.1f MB", float64(bytes)/(1<<20)) }
