package batchapi

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/batchwire"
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
	p, err := filePaging(params)
	if err != nil {
		return 0, err
	}
	all, err := c.api.Service.Files(c.r.Context(), c.owner)
	all = slices.DeleteFunc(all, func(f batchwire.File) bool { return purpose != "" && f.Purpose != purpose })
	return respond(w, pageOf(all, fileID, p), err)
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
	p, err := batchPaging(params)
	if err != nil {
		return 0, err
	}
	all, err := c.api.Service.Batches(c.r.Context(), c.owner)
	return respond(w, pageOf(all, batchID, p), err)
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

// paging selects a page of a list.
type paging struct {
	after       string
	limit       int
	oldestFirst bool
}

func filePaging(params url.Values) (p paging, err error) {
	order := params.Get("order")
	p = paging{after: params.Get("after"), oldestFirst: order == "asc"}
	switch {
	case order != "" && order != "asc" && order != "desc":
		return p, invalid("order must be asc or desc, got %.32q", order)
	case p.after != "" && !batches.IsFileID(p.after):
		return p, invalid("after must be the ID of a file, got %.64q", p.after)
	}
	p.limit, err = parseLimit(params, maxFiles, maxFiles)
	return p, err
}

func batchPaging(params url.Values) (p paging, err error) {
	p.after = params.Get("after")
	if p.after != "" && !batches.IsBatchID(p.after) {
		return p, invalid("after must be the ID of a batch, got %.64q", p.after)
	}
	p.limit, err = parseLimit(params, defaultBatches, maxBatches)
	return p, err
}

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
}

// pageOf sorts all by ID, which is the order of creation, and returns a page of it. The object p.after need not exist, so a client
// may delete the objects that it iterates over.
func pageOf[T any](all []T, idOf func(T) string, p paging) page[T] {
	direction := -1
	if p.oldestFirst {
		direction = 1
	}
	all = slices.DeleteFunc(all, func(v T) bool { return p.after != "" && direction*strings.Compare(idOf(v), p.after) <= 0 })
	slices.SortFunc(all, func(a, b T) int { return direction * strings.Compare(idOf(a), idOf(b)) })
	n := min(len(all), p.limit)
	if n == 0 {
		return page[T]{Object: "list", Data: []T{}}
	}
	return page[T]{Object: "list", Data: all[:n], FirstID: new(idOf(all[0])), LastID: new(idOf(all[n-1])), HasMore: n < len(all)}
}
