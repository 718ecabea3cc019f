// Package batchapi serves OpenAI's Files and Batches API under named routes, and the operator's routes about batches. See
// docs/guides/batches.md.
//
// A handler returns the status of its response. If it has not responded, it returns 0 and an error, for which package api writes
// the response. A status with an error means that the response was cut off.
//
// The route passes everything else to the provider, such as a file for fine-tuning. GET /files lists only the node's
// own files, unless it asks for another purpose. A list gets 503 while a node of the cluster is down. With
// allow_incomplete=true, it is partial instead, and names the missing nodes in incomplete. Deleting a batch leaves its
// input file. Each line is sent with the API key and the headers that created its batch.
package batchapi

import (
	"context"
	"io"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/batches"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
)

// API holds the dependencies of the handlers. It is immutable.
type API struct {
	Service *batches.Service
	// TempDir holds an upload until its purpose is known.
	TempDir string
	// Memory is the budget for request bodies. It may be nil.
	Memory bodymem.Budget
}

// deleted is the response to a deletion.
type deleted struct {
	ID      string `json:"id"`
	Object  string `json:"object"`
	Deleted bool   `json:"deleted"`
}

// object is a file or a batch, as one owner sees it. Its methods are the handlers that concern an ID.
type object struct {
	service *batches.Service
	owner   batches.Owner
	id      string
}

func (o object) getFile(ctx context.Context, w http.ResponseWriter) (int, error) {
	file, err := o.service.File(ctx, o.owner, o.id)
	return respond(w, file, err)
}

func (o object) fileContent(ctx context.Context, w http.ResponseWriter) (int, error) {
	return download(w, "application/octet-stream", func(body io.Writer) error { return o.service.WriteFile(ctx, body, o.owner, o.id) })
}

func (o object) deleteFile(ctx context.Context, w http.ResponseWriter) (int, error) {
	err := o.service.DeleteFile(ctx, o.owner, o.id)
	return respond(w, deleted{ID: o.id, Object: "file", Deleted: true}, err)
}

func (o object) getBatch(ctx context.Context, w http.ResponseWriter) (int, error) {
	batch, err := o.service.Batch(ctx, o.owner, o.id)
	return respond(w, batch, err)
}

func (o object) cancelBatch(ctx context.Context, w http.ResponseWriter) (int, error) {
	batch, err := o.service.Cancel(ctx, o.owner, o.id)
	return respond(w, batch, err)
}

func (o object) batchResults(ctx context.Context, w http.ResponseWriter) (int, error) {
	return download(w, "application/x-ndjson", func(body io.Writer) error { return o.service.WriteResults(ctx, body, o.owner, o.id) })
}

func (o object) deleteBatch(ctx context.Context, w http.ResponseWriter) (int, error) {
	err := o.service.Delete(ctx, o.owner, o.id)
	return respond(w, deleted{ID: o.id, Object: "batch", Deleted: true}, err)
}

// respond sends v as JSON, unless err is set.
func respond(w http.ResponseWriter, v any, err error) (int, error) {
	if err != nil {
		return 0, err
	}
	httpjson.Write(w, http.StatusOK, v)
	return http.StatusOK, nil
}

func invalid(format string, args ...any) error { return fault.New(fault.Invalid, format, args...) }

func fileID(f batchwire.File) string   { return f.ID }
func batchID(b batchwire.Batch) string { return b.ID }
