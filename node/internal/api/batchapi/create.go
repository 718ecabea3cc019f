package batchapi

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/aquifer-fleet/aquifer/internal/wire/sigv4"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/batches"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// maxCreationBytes fits the largest metadata with every character escaped.
	maxCreationBytes = 128 << 10
	maxWindow        = 720 * time.Hour

	// OpenAI's limits of metadata. The lengths are in characters.
	maxMetadataPairs, maxMetadataKey, maxMetadataValue = 16, 64, 512
)

// plainEndpoint matches a path under /v1/ that needs no escapes and has no "." or ".." segment.
var plainEndpoint = regexp.MustCompile(`^/v1(/[\w~@-][\w.:~@-]*)+$`)

// creationHeaders describe the request that creates a batch, and not the batch's lines. So do all headers that start with Content-.
var creationHeaders = []string{
	"Accept-Encoding", "Digest", "Expect", "Idempotency-Key", "Prefer", "Repr-Digest",
	"Traceparent", "Tracestate", "X-Client-Request-Id", "X-Request-Id", // vLLM, for one, needs another request ID for each request
	"X-Stainless-Read-Timeout", "X-Stainless-Retry-Count", "X-Stainless-Timeout",
}

// creation is the body of POST batches.
type creation struct {
	InputFileID        string            `json:"input_file_id"`
	Endpoint           string            `json:"endpoint"`
	CompletionWindow   string            `json:"completion_window"`
	Metadata           map[string]string `json:"metadata"`
	OutputExpiresAfter *struct {
		Anchor  string         `json:"anchor"`
		Seconds jsontext.Value `json:"seconds"`
	} `json:"output_expires_after"`
}

// create serves POST batches. The node that owns the tenant runs the batch, so that its lines share a queue with the user's calls.
func (c *Call) create(w http.ResponseWriter) (int, error) {
	body, err := c.readCreation(w)
	if err != nil {
		return 0, err
	}
	spec, err := c.specOf(body)
	if err != nil {
		return 0, err
	}
	if c.ToOwner != nil {
		c.request.Body, err = io.ReadAll(c.recorded.reader())
		if err != nil {
			return 0, err
		}
		if status := c.ToOwner(w, c.forwarded(), c.request, c.route.MaxWait); status != 0 {
			return status, nil
		}
	}
	batch, err := c.api.Service.Create(c.r.Context(), spec)
	return respond(w, batch, err)
}

// readCreation reads and records the body. It returns ErrForProvider if the input file is the provider's.
func (c *Call) readCreation(w http.ResponseWriter) (*creation, error) {
	content, err := c.decode(io.TeeReader(newTimedBody(w, c.r.Body), &c.recorded), maxCreationBytes)
	if err != nil {
		return nil, err
	}
	text, err := c.memory.ReadAll(content)
	if err == nil {
		err = c.memory.Add(bodymem.Measure(text).Bytes)
	}
	if err != nil {
		return nil, bodyFault(err, fault.New(fault.TooLarge, "the body must not be larger than %d bytes", maxCreationBytes))
	}
	var input struct {
		ID string `json:"input_file_id"`
	}
	if json.Unmarshal(text, &input) == nil && input.ID != "" && c.isProviders(input.ID) { // the provider's rules apply to the rest
		return nil, ErrForProvider
	}
	body := new(creation)
	if err := json.Unmarshal(text, body); err != nil {
		return nil, jsonFault(err)
	}
	return body, nil
}

// jsonFault names the field that has the wrong type, if that is the error.
func jsonFault(err error) error {
	e, ok := errors.AsType[*json.SemanticError](err)
	if !ok || e.JSONPointer == "" {
		return invalid("the body must be a JSON object: %.200v", err)
	}
	field, want := strings.Join(slices.Collect(e.JSONPointer.Tokens()), "."), "a string"
	if field == "metadata" || field == "output_expires_after" {
		want = "an object"
	}
	return invalid("%.100s must be %s", field, want)
}

// specOf checks the body and returns the batch that it asks for.
func (c *Call) specOf(body *creation) (spec batches.Spec, err error) {
	window, _ := time.ParseDuration(body.CompletionWindow) // 0 after an error
	switch {
	case body.InputFileID == "":
		return spec, invalid("input_file_id is required")
	case !plainEndpoint.MatchString(body.Endpoint):
		return spec, invalid("endpoint must be a path under /v1/, such as /v1/chat/completions, got %.100q", body.Endpoint)
	case window < time.Second || window > maxWindow:
		return spec, invalid(`completion_window must be a duration such as "24h", at most "%.0fh", got %.32q`, maxWindow.Hours(), body.CompletionWindow)
	case sigv4.Signed(c.r.Header):
		return spec, invalid("Authorization must be an API key, because an AWS signature does not cover the lines of a batch")
	}
	spec = batches.Spec{
		Owner: c.owner, InputFileID: body.InputFileID, Headers: lineHeaders(c.request.Headers),
		Endpoint: body.Endpoint, Path: c.path(strings.TrimPrefix(body.Endpoint, "/v1")), Query: c.r.URL.RawQuery,
		Window: window, WindowText: body.CompletionWindow, Metadata: body.Metadata, IdempotencyKey: c.r.Header.Get("Idempotency-Key"),
	}
	if e := body.OutputExpiresAfter; e != nil {
		spec.Keep, err = parseExpiry("output_expires_after", e.Anchor, string(e.Seconds))
	}
	if err == nil {
		err = checkMetadata(body.Metadata)
	}
	return spec, err
}

func checkMetadata(metadata map[string]string) error {
	if len(metadata) > maxMetadataPairs {
		return invalid("metadata must have at most %d keys, got %d", maxMetadataPairs, len(metadata))
	}
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		if n := utf8.RuneCountInString(key); n > maxMetadataKey {
			return invalid("a key of metadata must have at most %d characters, got %d in %.64q", maxMetadataKey, n, key)
		}
		if n := utf8.RuneCountInString(metadata[key]); n > maxMetadataValue {
			return invalid("metadata.%s must have at most %d characters, got %d", key, maxMetadataValue, n)
		}
	}
	return nil
}

// lineHeaders returns the headers of a batch's lines, given those of the request that creates it. Both are sorted by name.
func lineHeaders(headers []job.Header) []job.Header {
	headers = slices.DeleteFunc(slices.Clone(headers), func(h job.Header) bool {
		return strings.HasPrefix(h.Name, "Content-") || slices.Contains(creationHeaders, h.Name)
	})
	headers = append(headers, job.Header{Name: "Content-Type", Value: "application/json"})
	slices.SortStableFunc(headers, func(a, b job.Header) int { return strings.Compare(a.Name, b.Name) })
	return headers
}
