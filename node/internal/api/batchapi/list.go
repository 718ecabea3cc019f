package batchapi

import (
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node/internal/batches"
)

// The sizes of pages, which are OpenAI's.
const (
	maxFiles                   = 10_000
	defaultBatches, maxBatches = 20, 100
)

// listFiles serves GET files. The provider lists the files of other purposes.
func (c *Call) listFiles(w http.ResponseWriter) (int, error) {
	params, err := parseQuery(c.r)
	if err != nil {
		return 0, err
	}
	purpose := params.Get("purpose")
	local := purpose == batchwire.PurposeInput || purpose == batchwire.PurposeOutput || purpose == "" && !c.isAnthropic()
	if !local && !c.reserved || c.continuesProviders(params) {
		return 0, ErrForProvider
	}
	order := params.Get("order")
	if order != "" && order != "asc" && order != "desc" {
		return 0, invalid("order must be asc or desc, got %.32q", order)
	}
	limit, err := parseLimit(params, maxFiles, maxFiles)
	if err != nil {
		return 0, err
	}
	all, err := c.api.Service.Files(c.r.Context(), c.owner, batches.Order{OldestFirst: order == "asc", After: params.Get("after")})
	all = slices.DeleteFunc(all, func(f batchwire.File) bool { return purpose != "" && f.Purpose != purpose })
	return pageOf(all, fileID, limit).respond(w, err, allowsIncomplete(params))
}

// listBatches serves GET batches.
func (c *Call) listBatches(w http.ResponseWriter) (int, error) {
	params, err := parseQuery(c.r)
	if err != nil {
		return 0, err
	}
	if c.continuesProviders(params) {
		return 0, ErrForProvider
	}
	limit, err := parseLimit(params, defaultBatches, maxBatches)
	if err != nil {
		return 0, err
	}
	all, err := c.api.Service.Batches(c.r.Context(), c.owner, batches.Order{After: params.Get("after")})
	return pageOf(all, batchID, limit).respond(w, err, allowsIncomplete(params))
}

// continuesProviders reports whether a list starts after an object of the provider.
func (c *Call) continuesProviders(params url.Values) bool {
	return params.Get("after") != "" && c.isProviders(params.Get("after"))
}

func parseQuery(r *http.Request) (url.Values, error) {
	params, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, invalid("the query string must be well-formed: %v", err)
	}
	return params, nil
}

// parseLimit returns the size of a page.
func parseLimit(params url.Values, fallback, most int) (int, error) {
	text := params.Get("limit")
	if text == "" {
		return fallback, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > most {
		return 0, invalid("limit must be a whole number from 1 to %d, got %.32q", most, text)
	}
	return n, nil
}

// page is a page of a list.
type page[T any] struct {
	Object  string  `json:"object"`
	Data    []T     `json:"data"`
	FirstID *string `json:"first_id"`
	LastID  *string `json:"last_id"`
	HasMore bool    `json:"has_more"`
	// Incomplete says which nodes' objects are missing, if any are.
	Incomplete string `json:"incomplete,omitempty"`
}

// allowsIncomplete reports whether the client reads page.Incomplete. An SDK does not, so it must get an error instead.
func allowsIncomplete(params url.Values) bool { return params.Get("allow_incomplete") == "true" }

// respond sends the page, unless err, the error of its list, is set. With allowIncomplete, it also sends that of an incomplete list.
func (p page[T]) respond(w http.ResponseWriter, err error, allowIncomplete bool) (int, error) {
	if e, ok := errors.AsType[batches.IncompleteError](err); ok && allowIncomplete {
		p.Incomplete, err = e.Fault.Detail, nil
	}
	return respond(w, p, err)
}

// pageOf returns the page that starts a list.
func pageOf[T any](list []T, idOf func(T) string, limit int) page[T] {
	n := min(len(list), limit)
	if n == 0 {
		return page[T]{Object: "list", Data: []T{}}
	}
	return page[T]{Object: "list", Data: list[:n], FirstID: new(idOf(list[0])), LastID: new(idOf(list[n-1])), HasMore: n < len(list)}
}
