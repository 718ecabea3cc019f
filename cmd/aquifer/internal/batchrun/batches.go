package batchrun

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"os"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

const (
	// tagName is the metadata that holds Client.Tag.
	tagName = "aquifer_batch"
	// completionWindow is the longest that a node allows. A large file under a small quota takes days.
	completionWindow = "720h"
)

func (c *Client) fileName() string { return "aquifer-batch-" + c.Tag + ".jsonl" }

// create uploads lines, and starts their batch.
func (c *Client) create(ctx context.Context, lines *io.SectionReader, endpoint string) (b batchwire.Batch, err error) {
	var frame bytes.Buffer // its writes cannot fail
	form := multipart.NewWriter(&frame)
	_ = form.WriteField("purpose", batchwire.PurposeInput)
	_, _ = form.CreateFormFile("file", c.fileName())
	start := frame.Len()
	_ = form.Close()
	content := func() io.Reader {
		before, after := frame.Bytes()[:start], frame.Bytes()[start:]
		return io.MultiReader(bytes.NewReader(before), io.NewSectionReader(lines, 0, lines.Size()), bytes.NewReader(after))
	}
	var file batchwire.File
	header := http.Header{"Content-Type": {form.FormDataContentType()}}
	upload := call{method: http.MethodPost, path: "/files", header: header, body: content, read: into(&file), takesSpace: true}
	if err := c.do(ctx, upload); err != nil {
		if hasStatus(err, http.StatusNotFound) { // unlike the 404 of a lost file, it must not start another upload
			err = errors.New("the route no longer exists: " + err.Error())
		}
		return b, err
	}
	err = c.do(ctx, call{
		method: http.MethodPost, path: "/batches", read: into(&b), mustExist: true, takesSpace: true,
		header: http.Header{"Content-Type": {"application/json"}, "Idempotency-Key": {rand.Text()}},
		body: jsonBody(map[string]any{
			"input_file_id": file.ID, "endpoint": endpoint, "completion_window": completionWindow, "metadata": map[string]string{tagName: c.Tag},
		}),
	})
	return b, err
}

func (c *Client) get(ctx context.Context, id string) (b batchwire.Batch, err error) {
	err = c.do(ctx, call{method: http.MethodGet, path: "/batches/" + id, read: into(&b), mustExist: true})
	return b, err
}

// results passes the lines of a batch's results to f. After a broken response, it starts again.
func (c *Client) results(ctx context.Context, id string, f func(line []byte) error) error {
	read := func(body io.Reader) error { return eachLine(body, f) }
	return c.do(ctx, call{method: http.MethodGet, path: "/batches/" + id + "/results", read: read, mustExist: true})
}

// remove deletes a file or a batch, unless it is gone.
func (c *Client) remove(ctx context.Context, path string) error {
	if err := c.do(ctx, call{method: http.MethodDelete, path: path}); !hasStatus(err, http.StatusNotFound) {
		return err
	}
	return nil
}

// page is a response of the API's lists.
type page[T any] struct {
	Data    []T    `json:"data"`
	HasMore bool   `json:"has_more"`
	LastID  string `json:"last_id"`
	// Incomplete says which nodes of a cluster are missing from the list, if any are.
	Incomplete string `json:"incomplete"`
}

// errIncomplete comes with what the other nodes of a cluster have listed.
var errIncomplete = errors.New("a node of the cluster is down")

// list returns the selected items of all pages. The error may wrap errIncomplete.
func list[T any](ctx context.Context, c *Client, path string, keep func(T) bool) (kept []T, incomplete error) {
	for after := ""; ; {
		var p page[T]
		if err := c.do(ctx, call{method: http.MethodGet, path: path + "?limit=100&allow_incomplete=true" + after, read: into(&p)}); err != nil {
			return nil, err
		}
		if p.Incomplete != "" {
			incomplete = fmt.Errorf("%w: %s", errIncomplete, p.Incomplete)
		}
		for _, item := range p.Data {
			if keep(item) {
				kept = append(kept, item)
			}
		}
		if after = "&after=" + p.LastID; !p.HasMore {
			return kept, incomplete
		}
	}
}

// cancelAll cancels the batches that have the client's tag, and returns them. Their lines in flight finish. The error may wrap
// errIncomplete.
func (c *Client) cancelAll(ctx context.Context) ([]batchwire.Batch, error) {
	batches, listErr := list(ctx, c, "/batches", func(b batchwire.Batch) bool { return b.Metadata[tagName] == c.Tag })
	for _, b := range batches { // the newest first, or its lines would take the place of the cancelled ones
		err := c.do(ctx, call{method: http.MethodPost, path: "/batches/" + b.ID + "/cancel", mustExist: true})
		if err != nil && !hasStatus(err, http.StatusConflict) { // it has ended
			return nil, err
		}
	}
	return batches, listErr
}

// Drain ends the batches of an interrupted run. It waits for their lines in flight, appends their results to the journal, and
// deletes them and their files from the node.
func (c *Client) Drain(ctx context.Context, journal *os.File) error {
	batches, err := c.cancelAll(ctx)
	if err != nil {
		return err
	}
	for _, b := range batches {
		if err := c.drainBatch(ctx, b, journal); err != nil {
			return fmt.Errorf("batch %s of an earlier run: %w", b.ID, err)
		}
	}
	return c.removeFiles(ctx)
}

func (c *Client) drainBatch(ctx context.Context, b batchwire.Batch, journal *os.File) (err error) {
	for !b.Ended() {
		ctxtime.Sleep(ctx, 50*time.Millisecond)
		if b, err = c.get(ctx, b.ID); err != nil {
			return err
		}
	}
	write := func(line []byte) error { return c.writeJournal(ctx, journal, line) }
	if err := write([]byte("\n")); err != nil { // ends a line that was cut
		return err
	}
	if err := c.results(ctx, b.ID, write); err != nil {
		return err
	}
	if err := journal.Sync(); err != nil {
		return err
	}
	return c.remove(ctx, "/batches/"+b.ID)
}

// removeFiles deletes the files that have the client's tag, including any whose upload was repeated.
func (c *Client) removeFiles(ctx context.Context) error {
	files, err := list(ctx, c, "/files", func(f batchwire.File) bool { return f.Filename == c.fileName() })
	for _, f := range files {
		if err := c.remove(ctx, "/files/"+f.ID); err != nil {
			return err
		}
	}
	if errors.Is(err, errIncomplete) { // the other files expire
		return nil
	}
	return err
}
