package batchrun

import (
	"bufio"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
)

const (
	// maxLineBytes is the default max_body of a route.
	maxLineBytes = 32 << 20
	// maxListed is how many bad lines an error names.
	maxListed = 5
)

// request is a line of the input, as the spool stores it.
type request struct {
	Key       string         `json:"key,omitempty"` // empty if Body is
	Body      jsontext.Value `json:"body,omitzero"` // empty for a row that is not sent
	CustomID  string         `json:"id,omitempty"`  // of a whole request
	Row       []cell         `json:"row,omitempty"`
	Line      int            `json:"line,omitzero"`   // of Row
	Repeat    uint32         `json:"repeat,omitzero"` // how often the request has occurred before
	Former    *request       `json:"former,omitzero"` // as an earlier release made it, if that may differ
	OverLimit bool           `json:"over,omitzero"`   // it is past Options.Limit
}

// source reads the requests of one input format.
type source interface {
	// next returns a request and where it is, as in "line 7". It returns io.EOF at the end, and a badLineError if it can go on.
	next() (r request, position string, err error)
	// describe returns the API and the url of every request. They are known after the first request.
	describe() (api API, endpoint string)
	// notes returns warnings about the whole file. Each text follows the file's name.
	notes() []string
}

// badLineError is a fault that concerns one line.
type badLineError struct{ error }

// input is a checked input file. The run never reads the file again, so it may be a pipe, and an edit cannot affect the run.
type input struct {
	format   format
	native   format // the provider's own, or nil for a table
	api      API
	endpoint string
	spool    *os.File
	lines    int
	limit    int            // Options.Limit
	keys     map[key]int64  // the journal's offsets
	repeats  map[key]uint32 // of the requests that occur more than once, or past the limit
	limits   []tokenLimit   // the first few that differ
	rows     []key          // of each line, for the user's columns; nil if there are none
}

// readInput checks the whole input, and spools its requests.
func readInput(ctx context.Context, o Options, st *state) (*input, error) {
	src, err := openSource(o)
	if err != nil {
		return nil, unreadable(o.InputName, err)
	}
	in := &input{limit: o.Limit, keys: make(map[key]int64), repeats: make(map[key]uint32)}
	if in.spool, err = st.scratch(); err != nil {
		return nil, err
	}
	problems, err := in.fill(ctx, src)
	switch {
	case isEncodingError(err):
		err = unreadable(o.InputName, err)
	case err != nil:
	case len(problems) > 0:
		err = invalid("%s is invalid, and nothing was sent:\n  %s", o.InputName, strings.Join(problems, "\n  "))
	case len(in.keys) == 0:
		err = invalid("%s has no requests", o.InputName)
	default:
		err = in.chooseFormat(src, o)
	}
	if err != nil {
		return nil, errors.Join(err, in.spool.Close())
	}
	for _, note := range src.notes() {
		o.Note(o.InputName + " " + note)
	}
	return in, nil
}

func isEncodingError(err error) bool { return errors.As(err, new(textfile.EncodingError)) }

// unreadable returns the InputError for a fault of the whole file.
func unreadable(name string, err error) error {
	if wrong, ok := errors.AsType[textfile.EncodingError](err); ok {
		return invalid("%s: %w, or name its code page with --encoding, such as windows-1252 or big5", name, wrong)
	}
	return invalid("%s: %w", name, err)
}

func openSource(o Options) (source, error) {
	file := bufio.NewReader(o.Input)
	switch {
	case startsWith(file, "PAR1\x15"):
		return nil, errors.New("the file must be CSV, JSON or .xlsx, got Parquet; pandas converts it with read_parquet and to_csv")
	case o.Prompt.Model != "":
		return newTableSource(file, o.Encoding, o.Prompt)
	case isWorkbook(file):
		return nil, errors.New("a workbook needs --model and --prompt")
	}
	text, err := textfile.NewStrictReader(file, o.Encoding)
	if err != nil {
		return nil, err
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
			in.api, in.endpoint = src.describe()
			if err := json.MarshalEncode(enc, in.register(r)); err != nil {
				return nil, err
			}
		case errors.Is(err, io.EOF):
			if unlisted > 0 {
				problems = append(problems, fmt.Sprintf("and %d more", unlisted))
			}
			return problems, w.Flush()
		case isEncodingError(err): // it has its own line number
			return nil, err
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

// register gives a request its key, and adds it to those that the run asks for.
func (in *input) register(r request) request {
	in.lines++
	if r.OverLimit = in.limit > 0 && len(in.keys) >= in.limit; r.Body == nil {
		return r
	}
	k := keyOf(in.endpoint, r.Body)
	_, wanted := in.keys[k]
	switch repeats, seen := in.repeats[k]; {
	case wanted || seen:
		r.Repeat = repeats + 1
		in.repeats[k] = r.Repeat
	case r.OverLimit:
		in.repeats[k] = 0
	}
	k = k.occurrence(r.Repeat)
	if r.Key = k.String(); r.OverLimit {
		return r
	}
	in.keys[k] = noResult
	if limit, _ := cutLimit(r.Body); limit.Tokens > 0 && len(in.limits) < maxLimits && !slices.Contains(in.limits, limit) {
		in.limits = append(in.limits, limit)
	}
	return r
}

// each passes the lines of the spool to f.
func (in *input) each(f func(request) error) error {
	for c := in.cursor(); ; {
		r, err := c.next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := f(r); err != nil {
			return err
		}
	}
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
