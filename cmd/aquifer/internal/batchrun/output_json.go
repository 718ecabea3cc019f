package batchrun

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

// maxResultBytes bounds a line of an earlier output.
const maxResultBytes = 1<<31 - 1<<20

// openAIFormat is OpenAI's batch output, with successes and failures in one file. The id of a line is its key.
type openAIFormat struct{}

func (openAIFormat) write(w io.Writer, lines iter.Seq[outputLine]) error {
	return writeJSONLines(w, lines, func(l outputLine) any {
		r := l.result
		r.ID, r.CustomID = l.Key, l.CustomID
		if l.failure != "" && r.Response != nil && llm.HoldsResult(r.Response.StatusCode) { // the status does not show it
			r.Error = &batchwire.ResultError{Code: batchwire.CodeFailedResponse, Message: l.failure}
		}
		return r
	})
}

func (openAIFormat) read(m *importer) error {
	return readJSONLines(m, func(r batchwire.Result) batchwire.Result {
		r.CustomID = r.ID
		return r
	})
}

// anthropicFormat is Anthropic's batch results.
type anthropicFormat struct{}

type anthropicLine struct {
	CustomID string `json:"custom_id"`
	Result   struct {
		Type    string         `json:"type"`
		Message jsontext.Value `json:"message,omitzero"`
		Error   any            `json:"error,omitzero"`
	} `json:"result"`
	Key string `json:"request_hash"` // not Anthropic's
}

func (anthropicFormat) write(w io.Writer, lines iter.Seq[outputLine]) error {
	return writeJSONLines(w, lines, func(l outputLine) any {
		line := anthropicLine{CustomID: l.CustomID, Key: l.Key}
		switch r := l.result; {
		case l.failure == "":
			line.Result.Type, line.Result.Message = "succeeded", r.Response.Body
		case r.Error != nil && r.Error.Code == batchwire.CodeExpired:
			line.Result.Type = "expired"
		default:
			line.Result.Type, line.Result.Error = "errored", anthropicError(r, l.failure)
		}
		return line
	})
}

// anthropicError returns the response if that is one of Anthropic's errors, and otherwise describes the failure in their form.
func anthropicError(r batchwire.Result, failure string) any {
	var e struct {
		Type  string `json:"type"`
		Error struct {
			Type    string `json:"type"`
			Message string `json:"message"`
		} `json:"error"`
	}
	if r.Response != nil && json.Unmarshal(r.Response.Body, &e, lenient) == nil && e.Type == "error" && e.Error.Type != "" {
		return r.Response.Body
	}
	e.Type, e.Error.Type, e.Error.Message = "error", "api_error", failure
	return e
}

func (anthropicFormat) read(m *importer) error {
	return readJSONLines(m, func(line anthropicLine) batchwire.Result {
		if line.Result.Type != "succeeded" {
			return batchwire.Result{CustomID: line.Key}
		}
		return success(line.Key, line.Result.Message)
	})
}

func success(id string, body []byte) batchwire.Result {
	return batchwire.Result{CustomID: id, Response: &batchwire.Response{StatusCode: http.StatusOK, Body: body}}
}

func writeJSONLines(w io.Writer, lines iter.Seq[outputLine], convert func(outputLine) any) error {
	for l := range lines {
		text, err := json.Marshal(convert(l), lenient)
		if err != nil {
			return err
		}
		if _, err := w.Write(append(text, '\n')); err != nil {
			return err
		}
	}
	return nil
}

// readJSONLines implements format.read for lines of type T.
func readJSONLines[T any](m *importer, convert func(T) batchwire.Result) error {
	text, err := textfile.NewReader(m.file)
	if err != nil {
		return err
	}
	values := textfile.NewValues(text, maxResultBytes)
	for n := 1; ; n++ {
		value, err := values.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case len(bytes.TrimSpace(value)) == 0:
			continue
		}
		var line T
		err = json.Unmarshal(value, &line, lenient)
		r := convert(line)
		if _, ok := parseKey(r.CustomID); err != nil || !ok {
			return fmt.Errorf("line %d is not a result of aquifer batch", n)
		}
		if err := m.update(r); err != nil {
			return err
		}
	}
}
