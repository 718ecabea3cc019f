package api

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// decodeBody replaces the body in b with its decoded content if the request has a Content-Encoding. The size limit applies to the
// decoded bytes. Errors are faults.
func (h *handler) decodeBody(header http.Header, b *[]byte) error {
	codings := contentcoding.Of(header)
	if len(codings) == 0 {
		return nil
	}
	decoded := h.buffer()
	defer h.release(decoded)
	defer h.decoding.Window(codings)()
	src, err := contentcoding.NewReader(bytes.NewReader(*b), codings)
	if err == nil {
		if h.MaxBodyBytes > 0 {
			src = http.MaxBytesReader(nil, io.NopCloser(src), h.MaxBodyBytes)
		}
		err = h.readAll(src, decoded)
	}
	_, tooLarge := errors.AsType[*http.MaxBytesError](err)
	switch {
	case err == nil:
		*b, *decoded = *decoded, *b
		return nil
	case tooLarge, fault.Is(err, fault.Overloaded):
		return h.bodyFault(err)
	case bytes.HasPrefix(bytes.TrimLeft(*b, "\ufeff \t\r\n"), []byte("{")):
		// The header is wrong, as in "Content-Encoding: utf-8", or a gateway has decoded the body and kept the header.
		return nil
	default:
		return fault.New(fault.Invalid, "the body cannot be decoded with Content-Encoding %.64q: %v", strings.Join(codings, ", "), err)
	}
}
