package sessions_test

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

// tools stands between the nodes and the assistant's tools, so that a test decides how far a question gets.
type tools struct {
	addr, app       string
	searches, words chan struct{} // hold a token for each search that may end, and each word that may pass
	open            atomic.Int64  // calls
	lastEnd         atomic.Int64  // of a call, in Unix nanoseconds
}

func startTools(t *testing.T) *tools {
	app, err := port.Take()
	check(t, err)
	tl := &tools{app: app, searches: make(chan struct{}, 1000), words: make(chan struct{}, 1000)}
	s := httptest.NewServer(tl)
	t.Cleanup(s.Close)
	tl.addr = s.Listener.Addr().String()
	return tl
}

func (tl *tools) allow(searches, words int) {
	for range searches {
		tl.searches <- struct{}{}
	}
	for range words {
		tl.words <- struct{}{}
	}
}

func (tl *tools) idle() bool { return tl.open.Load() == 0 }

func (tl *tools) await(t *testing.T, what string, reached func() bool) {
	t.Helper()
	for start := time.Now(); !reached(); <-time.After(20 * time.Millisecond) {
		if time.Since(start) > patience {
			t.Fatalf("waited in vain for %s", what)
		}
	}
}

func (tl *tools) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost {
		http.NotFound(w, r)
		return
	}
	tl.open.Add(1)
	defer func() {
		tl.lastEnd.Store(time.Now().UnixNano())
		tl.open.Add(-1)
	}()
	body, err := io.ReadAll(r.Body) // The app needs a Content-Length, as a node sends it.
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	resp, err := http.Post("http://"+tl.app+r.RequestURI, r.Header.Get("Content-Type"), bytes.NewReader(body))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer resp.Body.Close()
	w.Header().Set("Content-Type", resp.Header.Get("Content-Type"))
	if r.URL.Path != "/answer" {
		if chans.Await(r.Context(), tl.searches) {
			io.Copy(w, resp.Body)
		}
		return
	}
	for words := bufio.NewReader(resp.Body); ; {
		word, err := words.ReadString(' ')
		if err != nil || !chans.Await(r.Context(), tl.words) {
			return
		}
		io.WriteString(w, word)
		http.NewResponseController(w).Flush()
	}
}
