package main

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"io"
	"iter"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// bodyReader reads the responses that are too large for a job's stored result. The node keeps them for a job with stream_response.
type bodyReader struct {
	node     *client.Client
	warnings io.Writer
}

// read returns a job's whole response body, without its content coding. If that fails, it prints a warning and returns nil.
func (b bodyReader) read(id string) []byte {
	var body []byte
	resp, err := b.node.Response(context.Background(), id)
	if err == nil {
		defer resp.Body.Close()
		body, err = io.ReadAll(resp.Body)
	}
	if err != nil {
		_, _ = fmt.Fprintf(b.warnings, "warning: the body of job %s is truncated: %s\n", id, printable(err.Error()))
		return nil
	}
	return body
}

// completeResult replaces a truncated body in r, which may be nil.
func (b bodyReader) completeResult(id string, r *client.Result) {
	if r == nil || !r.BodyTruncated && !r.DecodedTruncated {
		return
	}
	switch body := b.read(id); {
	case body == nil:
	case r.DecodedBody != "":
		r.DecodedBody, r.DecodedTruncated = string(body), false
	default:
		r.Body, r.BodyEncoding = job.Text(body, false)
		r.BodyTruncated = false
	}
}

// completeEvents replaces a truncated body in a job's last event. It is truncated if the job finished before the stream opened.
func (b bodyReader) completeEvents(id string, stream iter.Seq2[client.Event, error]) iter.Seq2[client.Event, error] {
	return func(yield func(client.Event, error) bool) {
		for e, err := range stream {
			if err == nil && e.Terminal() {
				e.Data, err = b.completeData(id, e.Data)
			}
			if !yield(e, err) {
				return
			}
		}
	}
}

func (b bodyReader) completeData(id string, data []byte) ([]byte, error) {
	var event struct {
		job.Shown
		Others map[string]any `json:",embed"`
	}
	if err := json.Unmarshal(data, &event); err != nil || !event.BodyTruncated {
		return data, err
	}
	body := b.read(id)
	if body == nil {
		return data, nil
	}
	event.Body, event.BodyEncoding = job.Text(body, false)
	event.BodyTruncated = false
	return json.Marshal(event, json.Deterministic(true))
}
