// Package contentcoding decodes the content codings of HTTP (RFC 9110, 8.4): gzip, deflate, br and zstd.
package contentcoding

import (
	"bufio"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/zstd"
)

const (
	// maxCodings limits how many codings may be stacked, because each decoder needs memory.
	maxCodings = 2
	// maxZstdWindow is the limit of RFC 9659.
	maxZstdWindow = 8 << 20
)

var known = []string{"gzip", "x-gzip", "deflate", "br", "zstd"}

// Of returns the codings that h declares, in the order in which they were applied, without "identity".
func Of(h http.Header) []string {
	var codings []string
	for _, line := range h["Content-Encoding"] {
		for coding := range strings.SplitSeq(strings.ToLower(line), ",") {
			if coding = strings.TrimSpace(coding); coding != "" && coding != "identity" {
				codings = append(codings, coding)
			}
		}
	}
	return codings
}

// ClientDecodes is Of for a response, as a browser or an SDK sees it. If they do not know a coding, they pass the body on as it is.
// Servers send "none" so that a proxy does not compress a stream.
func ClientDecodes(h http.Header) []string {
	codings := Of(h)
	if slices.ContainsFunc(codings, func(coding string) bool { return !slices.Contains(known, coding) }) {
		return nil
	}
	return codings
}

// NewReader returns a reader of the decoded content of r. The caller must limit how much it reads. The reader holds nothing that
// needs closing.
func NewReader(r io.Reader, codings []string) (_ io.Reader, err error) {
	if len(codings) > maxCodings {
		return nil, fmt.Errorf("at most %d codings are supported", maxCodings)
	}
	for _, coding := range slices.Backward(codings) {
		if r, err = decoder(r, coding); err != nil {
			return nil, err
		}
	}
	return r, nil
}

func decoder(r io.Reader, coding string) (io.Reader, error) {
	switch coding {
	case "gzip", "x-gzip":
		return gzip.NewReader(r)
	case "deflate":
		return inflater(bufio.NewReader(r))
	case "br":
		return brotli.NewReader(r), nil
	case "zstd": // with a concurrency of 1, the decoder starts no goroutine
		return zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(maxZstdWindow))
	default:
		return nil, fmt.Errorf("the supported codings are gzip, deflate, br and zstd, got %.32q", coding)
	}
}

// inflater accepts the zlib format that "deflate" means, and the raw deflate stream that some clients send under that name.
func inflater(r *bufio.Reader) (io.Reader, error) {
	head, _ := r.Peek(2)
	if len(head) == 2 && head[0]&0x0f == 8 && (int(head[0])<<8|int(head[1]))%31 == 0 { // RFC 1950, 2.2
		return zlib.NewReader(r)
	}
	return flate.NewReader(r), nil
}
