package batchapi

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/batches"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// ErrForProvider reports that a request concerns a file or a batch of the route's provider. The caller must serve Call.Unread as an
// ordinary call.
var ErrForProvider = errors.New("the request is for the provider")

// Call is one request to the Files and Batches API under a route. One goroutine owns it.
type Call struct {
	// ToOwner forwards a request to the node that owns its tenant, and returns the response's status, or 0 if this node must serve
	// the request. It may be nil.
	ToOwner func(w http.ResponseWriter, r *http.Request, q *job.Request, maxWait time.Duration) int

	api    *API
	r      *http.Request
	routes routing.Table
	route  *routing.Route

	// After the route's name, the path has prefix, reservedSegment if reserved is set, collection, and optionally id and action.
	prefix, collection, id, action string
	reserved                       bool

	request  *job.Request // the request as an ordinary call, without its body
	owner    batches.Owner
	memory   bodymem.Account
	recorded recording // the part of the body that was read to find out whether the request is for the provider
}

// objectHandlers holds the handlers that concern an ID, by method, collection and action.
var objectHandlers = map[[3]string]func(object, context.Context, http.ResponseWriter) (int, error){
	{http.MethodGet, "files", ""}:          object.getFile,
	{http.MethodGet, "files", "content"}:   object.fileContent,
	{http.MethodDelete, "files", ""}:       object.deleteFile,
	{http.MethodGet, "batches", ""}:        object.getBatch,
	{http.MethodPost, "batches", "cancel"}: object.cancelBatch,
	{http.MethodGet, "batches", "results"}: object.batchResults,
	{http.MethodDelete, "batches", ""}:     object.deleteBatch,
}

// Serve serves the request, or returns ErrForProvider.
func (c *Call) Serve(w http.ResponseWriter) (int, error) {
	if c.id != "" && c.isProviders(c.id) {
		return 0, ErrForProvider
	}
	c.memory.Budget = c.api.Memory
	defer c.memory.Close()
	if err := c.identify(); err != nil {
		return 0, err
	}
	if c.id != "" {
		if serve := objectHandlers[[3]string{c.r.Method, c.collection, c.action}]; serve != nil {
			return serve(object{service: c.api.Service, owner: c.owner, id: c.id}, c.r.Context(), w)
		}
		return 0, c.unknown()
	}
	switch c.r.Method + " " + c.collection {
	case "POST files":
		return c.upload(w)
	case "GET files":
		return c.listFiles(w)
	case "POST batches":
		return c.create(w)
	case "GET batches":
		return c.listBatches(w)
	}
	if !c.reserved {
		return 0, ErrForProvider
	}
	return 0, c.unknown()
}

func (c *Call) unknown() error {
	return fault.New(fault.NotFound, "the Files and Batches API has no operation %.16s %.200s", c.r.Method, c.r.URL.Path)
}

// isProviders reports whether the provider must be asked about an ID, because the node has not issued it.
func (c *Call) isProviders(id string) bool {
	return !c.reserved && !batches.IsFileID(id) && !batches.IsBatchID(id)
}

// identify sets request and owner.
func (c *Call) identify() error {
	_, url, err := c.routes.Resolve(c.path("/"+c.collection), c.r.URL.RawQuery)
	if err != nil {
		return err
	}
	c.request, err = routing.NewRequest(c.r, c.route, url)
	if err != nil {
		return err
	}
	c.owner = batches.Owner{Route: c.route.Name, User: c.request.UserID, Credentials: routing.CallerOf(c.request)}
	return nil
}

// Unread returns the request with its whole body, including what Serve has read. It is valid until Close.
func (c *Call) Unread() *http.Request {
	r := c.r.WithContext(c.r.Context())
	r.Body = io.NopCloser(io.MultiReader(c.recorded.reader(), c.r.Body))
	return r
}

// Close releases the call's temporary file.
func (c *Call) Close() { c.recorded.close() }
