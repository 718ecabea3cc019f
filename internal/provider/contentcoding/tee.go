package contentcoding

import (
	"io"
	"net/http"
)

// Tee makes each read of a response's body also write the decoded content to w, which must not fail. The body stays unchanged.
func Tee(resp *http.Response, w io.Writer) {
	t := &tee{ReadCloser: resp.Body, content: w}
	if codings := Of(resp.Header); codings != nil {
		t.decoder = NewDecoder(w, codings)
	}
	resp.Body = t
}

type tee struct {
	io.ReadCloser
	content io.Writer
	decoder *Decoder // nil unless the body is compressed
}

// Read implements io.Reader.
func (t *tee) Read(p []byte) (int, error) {
	n, err := t.ReadCloser.Read(p)
	if t.decoder == nil {
		_, _ = t.content.Write(p[:n])
	} else {
		t.decoder.Add(p[:n], err == io.EOF)
	}
	return n, err
}

// Close implements io.Closer.
func (t *tee) Close() error {
	if t.decoder != nil {
		t.decoder.Close()
	}
	return t.ReadCloser.Close()
}
