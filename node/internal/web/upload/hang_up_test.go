package upload

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

// closedBehind is a body after whose end the server finds its connection closed.
type closedBehind struct {
	io.Reader
	notice func()
}

func (b closedBehind) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	if err == io.EOF {
		time.AfterFunc(time.Millisecond, b.notice)
	}
	return n, err
}

func TestQueuedUploadOfAClientThatHasLeftIsNeverWhole(t *testing.T) {
	for waited, wantWhole := range map[time.Duration]bool{0: true, 2 * time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			const size = 100_000
			content := closedBehind{iotest.DataErrReader(strings.NewReader(strings.Repeat("x", size))), cancel}
			body := New(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodPost, "/", content), nil)
			attempt := body.Open()
			body.Failed = func() { _ = attempt.Close() }
			time.Sleep(waited)
			n, err := io.Copy(io.Discard, attempt)
			if _ = body.Finish(); (n == size) != wantWhole || (err == nil) != wantWhole {
				t.Errorf("after a wait of %v, the backend got %d bytes and %v", waited, n, err)
			}
		})
	}
}
