package egress

import (
	"bytes"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// batchedPipe returns a connection that batches its writes, and the other end. A write to a pipe blocks until it is read.
func batchedPipe(t *testing.T) (*conn, net.Conn) {
	t.Helper()
	near, far := net.Pipe()
	c, err := client(t, Config{}).dialer.track(near, "", "")
	if err != nil {
		t.Fatal(err)
	}
	c.streams.Add(1)
	return c, far
}

func TestWritesDuringASendAreJoinedInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, far := batchedPipe(t)
		for _, frame := range []string{"a", "b", "c"} {
			_, _ = io.WriteString(c, frame)
			synctest.Wait()
		}
		for _, want := range []string{"a", "bc"} {
			got := make([]byte, 8)
			if n, err := far.Read(got); string(got[:n]) != want {
				t.Errorf("read %q, %v, want %q", got[:n], err, want)
			}
		}
	})
}

func TestPeerThatDoesNotReadBlocksTheWriterUntilClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := batchedPipe(t)
		var accepted atomic.Int64
		go func() { // ends with the first error
			for _, err := c.Write(nil); err == nil; _, err = c.Write(make([]byte, 1<<10)) {
				accepted.Add(1 << 10)
			}
		}()
		synctest.Wait()
		if n := accepted.Load(); n > 2*maxBatchBytes+1<<10 {
			t.Errorf("%d bytes are buffered", n)
		}
		_ = c.Close()
		synctest.Wait()
		if n := c.sent.Load(); n != 0 {
			t.Errorf("%d bytes count as sent", n)
		}
	})
}

// This is how the TLS layer closes a connection.
func TestWriteWithADeadlineIsSentBeforeClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, far := batchedPipe(t)
		go func() {
			_, _ = io.WriteString(c, "frame, ")
			_ = c.SetWriteDeadline(time.Now().Add(time.Second))
			_, _ = io.WriteString(c, "alert")
			_ = c.Close()
		}()
		synctest.Wait()
		if got, err := io.ReadAll(far); !bytes.Equal(got, []byte("frame, alert")) {
			t.Errorf("read %q, %v", got, err)
		}
	})
}

// writeFails is a connection whose peer has sent its last bytes and is gone.
type writeFails struct{ net.Conn }

func (writeFails) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

func TestResponseStaysReadableAfterAFailedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, far := batchedPipe(t)
		c.Conn = writeFails{c.Conn}
		_, _ = io.WriteString(c, "window update")
		synctest.Wait()
		if _, err := io.WriteString(c, "ping"); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("the next write returned %v", err)
		}
		go func() {
			_, _ = io.WriteString(far, "response")
			_ = far.Close()
		}()
		if got, err := io.ReadAll(c); string(got) != "response" {
			t.Errorf("read %q, %v", got, err)
		}
	})
}
