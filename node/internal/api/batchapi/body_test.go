package batchapi

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestFailedDownloadIsNeverAWholeResponse(t *testing.T) {
	for _, size := range []int{0, 100, 3*chunkBytes + 1} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			status, err := download(w, "text/plain", func(body io.Writer) error {
				_, _ = io.WriteString(body, strings.Repeat("x", size))
				return errors.New("the store failed")
			})
			if status == 0 {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
		}))
		t.Cleanup(server.Close)
		resp, err := server.Client().Get(server.URL)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if size > chunkBytes && !errors.Is(err, io.ErrUnexpectedEOF) || size < chunkBytes && string(body) != "the store failed\n" {
			t.Errorf("after %d bytes: got %d with %d bytes, error %v", size, resp.StatusCode, len(body), err)
		}
	}
}
