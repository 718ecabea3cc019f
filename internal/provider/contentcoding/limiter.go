package contentcoding

import (
	"bytes"
	"cmp"
	"io"
	"net/http"
	"slices"
	"sync"
)

const (
	// smallContent is the most content that any number of requests may have in memory at once.
	smallContent = 64 << 10
	// defaultMaxContent holds a prompt of two million tokens.
	defaultMaxContent = 8 << 20
)

// WindowBytes estimates the memory of a decoder, however small its input is. It is 0 for gzip and deflate, whose window is 32 KiB.
func WindowBytes(codings []string) int64 {
	if slices.Contains(codings, "br") || slices.Contains(codings, "zstd") {
		return maxZstdWindow * int64(len(codings))
	}
	return 0
}

// Limiter bounds the memory for decoding bodies that are already in memory. Such decoding never waits for I/O, so the bodies that
// need much memory take turns. The zero Limiter is ready to use, and it is safe for concurrent use.
type Limiter struct {
	// MaxBytes limits the result of Content. The default is 8 MiB.
	MaxBytes int64
	// Hold charges memory to a budget. It may be nil.
	Hold func(bytes int64) (release func())

	large sync.Mutex // held while a large window or a large content is in memory
}

func nothing() {}

// Window waits until the caller may run a decoder for the codings. The caller must call release, and must not block before that.
func (l *Limiter) Window(codings []string) (release func()) {
	if WindowBytes(codings) == 0 {
		return nothing
	}
	l.large.Lock()
	return l.large.Unlock
}

// Content returns as much of the content of a body as can be decoded. encoding is its Content-Encoding header, and may be "". Of a
// content that exceeds MaxBytes or is implausibly large, it returns the first 64 KiB.
//
// The caller must call release when it no longer uses the content, and must not block before that.
func (l *Limiter) Content(body []byte, encoding string) (content []byte, release func()) {
	content, _, release = l.WholeContent(body, encoding)
	return content, release
}

// WholeContent is Content, and also reports whether the content is complete.
func (l *Limiter) WholeContent(body []byte, encoding string) (content []byte, complete bool, release func()) {
	if encoding == "" {
		return body, true, nothing
	}
	codings := Of(http.Header{"Content-Encoding": {encoding}})
	if codings == nil {
		return body, true, nothing
	}
	limit := min(plausibleSize(int64(len(body))), cmp.Or(l.MaxBytes, defaultMaxContent))
	start, size, err := l.measure(body, codings, limit+1)
	complete = err == nil && size <= limit
	if size <= smallContent || size > limit {
		return start, complete, nothing
	}
	l.large.Lock()
	unhold := nothing
	if l.Hold != nil {
		unhold = l.Hold(size)
	}
	whole := bytes.NewBuffer(make([]byte, 0, size))
	_, _ = Decode(struct{ io.Writer }{whole}, body, codings, size) // the buffer's ReadFrom would grow it
	return whole.Bytes(), complete, func() { unhold(); l.large.Unlock() }
}

// measure returns the start of a body's content, and its size up to limit.
func (l *Limiter) measure(body []byte, codings []string, limit int64) (start []byte, size int64, err error) {
	defer l.Window(codings)()
	var w startWriter
	size, err = Decode(&w, body, codings, limit)
	return w, size, err
}

// startWriter keeps the first smallContent bytes.
type startWriter []byte

// Write implements io.Writer.
func (w *startWriter) Write(p []byte) (int, error) {
	*w = append(*w, p[:min(len(p), smallContent-len(*w))]...)
	return len(p), nil
}
