package main

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	"github.com/go-json-experiment/json/jsontext"
)

// jobFile reads the jobs of a file one at a time.
type jobFile struct {
	// unit is what the calls of next count: "line", or "job" if lines do not separate the jobs.
	unit string
	// next returns the text of the next job, which may be blank. At the end it returns io.EOF, possibly with a last job.
	next func() ([]byte, error)
}

// openJobFile recognizes JSON Lines, a JSON array, and a sequence of indented objects such as jq prints.
func openJobFile(in *bufio.Reader) (jobFile, error) {
	head, _ := in.Peek(512) // the first read returns the error again
	if bytes.HasPrefix(head, []byte("\xff\xfe")) || bytes.HasPrefix(head, []byte("\xfe\xff")) || bytes.Contains(head[:min(len(head), 2)], []byte{0}) {
		return jobFile{}, errors.New("the file must be encoded as UTF-8, got UTF-16")
	}
	head, hasMark := bytes.CutPrefix(head, []byte("\ufeff"))
	firstLine, _, _ := bytes.Cut(bytes.TrimSpace(head), []byte("\n"))
	if !bytes.HasPrefix(firstLine, []byte("[")) && string(bytes.TrimSpace(firstLine)) != "{" {
		return jobFile{"line", func() ([]byte, error) { return in.ReadBytes('\n') }}, nil
	}
	if hasMark {
		_, _ = in.Discard(len("\ufeff"))
	}
	// The job's parser checks names and encoding, so that one bad job does not end the file.
	dec := jsontext.NewDecoder(in, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	return jobFile{"job", func() ([]byte, error) { return nextValue(dec) }}, nil
}

// nextValue returns the next top-level value, or the next element of a top-level array.
func nextValue(dec *jsontext.Decoder) ([]byte, error) {
	for kind := dec.PeekKind(); kind == ']' || kind == '[' && dec.StackDepth() == 0; kind = dec.PeekKind() {
		if _, err := dec.ReadToken(); err != nil {
			return nil, err
		}
	}
	value, err := dec.ReadValue()
	if errors.Is(err, io.EOF) && dec.StackDepth() > 0 {
		err = io.ErrUnexpectedEOF
	}
	return value, err
}
