package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"time"
)

// requestPrinter prints the lines of the access log for a person, and passes all others on.
type requestPrinter struct {
	slog.Handler
	out io.Writer
}

func (p requestPrinter) Handle(ctx context.Context, r slog.Record) error {
	if r.Message != "request" {
		return p.Handler.Handle(ctx, r)
	}
	f := map[string]string{"wait_ms": "0", "backend_ms": "0"}
	for attr := range r.Attrs {
		f[attr.Key] = printable(attr.Value.String())
	}
	client := f["client"]
	if user := f["user_id"]; user != "" && user != "ip-"+client {
		client += " (" + user + ")"
	}
	_, err := fmt.Fprintf(p.out, "%s %s %5s ms  %s %s  queue %s ms, backend %s ms  %s -> %s  in %s B, out %s B\n",
		r.Time.Format(time.TimeOnly), f["status"], f["duration_ms"], f["method"], f["path"], f["wait_ms"], f["backend_ms"],
		client, cmp.Or(f["backend"], "none"), f["request_bytes"], f["response_bytes"])
	return err
}
