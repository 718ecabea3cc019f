package batchrun

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/aquifer-fleet/aquifer/internal/textfile"
)

const (
	// maxLineBytes is the default max_body of a route.
	maxLineBytes = 32 << 20
	// maxListed is how many bad lines an error names.
	maxListed = 5
)

// request is a line of the input, as the spool stores it.
type request struct {
	Key      string         `json:"key,omitempty"` // empty if Body is
	Body     jsontext.Value `json:"body,omitzero"` // empty for a row that is not sent
	CustomID string         `json:"id,omitempty"`  // of a JSON line
	Fields   []string       `json:"row,omitempty"` // of a CSV row
}

// source reads the requests of one input format.
type source interface {
	// next returns a request and where it is, as in "line 7". It returns io.EOF at the end, and a badLineError if it can go on.
	next() (r request, position string, err error)
	// describe returns the format of the output, and the url of every request. They are known after the first request.
	describe() (f format, endpoint string)
}

// badLineError is a fault that concerns one line.
type badLineError struct{ error }

// input is a checked input file. The run never reads the file again, so it may be a pipe, and an edit cannot affect the run.
type input struct {
	format   format
	endpoint string
	spool    *os.File
	keys     map[key]int64  // the journal's offsets
	repeats  map[key]uint32 // of the requests that occur more than once
}

// readInput checks the whole input, and spools its requests.
func readInput(ctx context.Context, o Options, st *state) (*input, error) {
	src, err := openSource(o)
	if err != nil {
		return nil, invalid("%s: %w", o.InputName, err)
	}
	in := &input{keys: make(map[key]int64), repeats: make(map[key]uint32)}
	if in.spool, err = st.scratch(); err != nil {
		return nil, err
	}
	problems, err := in.fill(ctx, src)
	switch {
	case err != nil:
	case len(problems) > 0:
		err = invalid("%s is invalid, and nothing was sent:\n  %s", o.InputName, strings.Join(problems, "\n  "))
	case len(in.keys) == 0:
		err = invalid("%s has no requests", o.InputName)
	}
	if err != nil {
		return nil, errors.Join(err, in.spool.Close())
	}
	if rows, ok := src.(*csvSource); ok {
		rows.noteGuesses(o)
	}
	return in, nil
}

func openSource(o Options) (source, error) {
	text, err := textfile.NewReader(o.Input)
	if err != nil {
		return nil, err
	}
	if o.Prompt.Template != "" {
		return newCSVSource(text, o.Prompt)
	}
	return newJSONSource(text)
}

// fill writes the spool, and returns the first few faults of the input.
func (in *input) fill(ctx context.Context, src source) (problems []string, err error) {
	w, unlisted := bufio.NewWriter(in.spool), 0
	enc := jsontext.NewEncoder(w)
	for ctx.Err() == nil {
		r, position, err := src.next()
		switch recoverable := errors.As(err, new(badLineError)); {
		case err == nil:
			in.format, in.endpoint = src.describe()
			if err := json.MarshalEncode(enc, in.withKey(r)); err != nil {
				return nil, err
			}
		case errors.Is(err, io.EOF):
			if unlisted > 0 {
				problems = append(problems, fmt.Sprintf("and %d more", unlisted))
			}
			return problems, w.Flush()
		case !recoverable:
			return append(problems, fmt.Sprintf("%s: %v", position, err)), nil
		case len(problems) < maxListed:
			problems = append(problems, fmt.Sprintf("%s: %v", position, err))
		default:
			unlisted++
		}
	}
	return nil, ctx.Err()
}

func (in *input) withKey(r request) request {
	if r.Body == nil {
		return r
	}
	k := keyOf(in.endpoint, r.Body)
	if _, seen := in.keys[k]; seen {
		in.repeats[k]++
		k = k.repeat(in.repeats[k])
	}
	in.keys[k], r.Key = noResult, k.String()
	return r
}

// cursor reads the spool.
type cursor struct {
	dec    *jsontext.Decoder
	unread *request // next returns it first
}

func (in *input) cursor() *cursor {
	return &cursor{dec: jsontext.NewDecoder(bufio.NewReader(io.NewSectionReader(in.spool, 0, math.MaxInt64)))}
}

// next returns the next request, or io.EOF.
func (c *cursor) next() (r request, err error) {
	if c.unread != nil {
		r, c.unread = *c.unread, nil
		return r, nil
	}
	err = json.UnmarshalDecode(c.dec, &r)
	return r, err
}
