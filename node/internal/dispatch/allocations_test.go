// The race detector makes sync.Pool drop items at random.

//go:build !race

package dispatch

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"runtime"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
)

// relayPage passes a page to a client, and returns the bytes that the process has allocated meanwhile.
func relayPage(t *testing.T, page []byte, length int64) uint64 {
	t.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	spool := sink.NewSpool(0, noReadAhead{})
	reader, to, read := spool.Open(), sink.New(spool, nil, nil), make(chan int)
	to.BorrowsBody = true
	go func() {
		n := 0
		for part, err := reader.Next(t.Context()); err == nil; part, err = reader.Next(t.Context()) {
			n += len(part)
		}
		read <- n
	}()
	out, _ := (&Dispatcher{limit: -1}).Do(t.Context(), Call{Sink: to, Exchange: func(context.Context, egress.Request) (*http.Response, error) {
		return &http.Response{StatusCode: http.StatusOK, ContentLength: length, Body: io.NopCloser(bytes.NewReader(page))}, nil
	}})
	to.Settle()
	spool.End(nil)
	if streamed := <-read; streamed != len(page) && !bytes.Equal(out.Body, page) {
		t.Fatalf("got %d bytes in the stream and %d in the outcome, and the error %v", streamed, len(out.Body), out.Err)
	}
	to.FreeBody()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestPageAllocatesNoBuffers(t *testing.T) {
	const budget = 8 << 10
	for _, size := range []int64{30_000, 300_000} {
		for _, length := range []int64{size, -1} {
			page, least := make([]byte, size), uint64(size)
			for range 20 { // the pools start empty, and a garbage collection empties them
				least = min(least, relayPage(t, page, length))
			}
			if least > budget {
				t.Errorf("a page of %d bytes with the stated length %d allocates %d bytes", size, length, least)
			}
		}
	}
}
