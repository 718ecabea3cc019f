// Package cborcodec encodes values that hold parts of jobs, whose strings may be invalid UTF-8. It ignores unknown fields.
package cborcodec

import (
	"bytes"
	"io"
	"net/http"

	"github.com/fxamacker/cbor/v2"
)

// Encode returns the encoding of v, which must be plain data.
func Encode(v any) []byte {
	data, _ := cbor.Marshal(v) // fails only for channels and functions
	return data
}

// Respond writes v as the body of a 200 response.
func Respond(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/cbor")
	_, _ = w.Write(Encode(v)) // fails only if the client has disconnected
}

// Decode decodes data into v.
func Decode(data []byte, v any) error { return Read(bytes.NewReader(data), v) }

// Read decodes one value from r into v.
func Read(r io.Reader, v any) error {
	mode, err := cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid}.DecMode()
	if err != nil {
		return err
	}
	return mode.NewDecoder(r).Decode(v)
}
