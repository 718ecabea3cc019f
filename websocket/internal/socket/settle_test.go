package socket

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestAwaitCloseFindsACloseFrameAndKeepsTheMessages(t *testing.T) {
	const text = "\x81\x02\x88\x00" // its payload looks like a close frame
	for sent, want := range map[string]int{text: 0, text + "\x88\x04\x0f\xa1no": 4001, "\x88\x00": 1005, text + "\x88": 0} {
		synctest.Test(t, func(t *testing.T) {
			ours, theirs := net.Pipe()
			defer ours.Close()
			go func() {
				for i := range len(sent) {
					io.WriteString(theirs, sent[i:i+1])
				}
			}()
			c, got := &Conn{stream: newStream(ours, ours, nil)}, 0
			if closed := c.AwaitClose(time.Second); closed != nil {
				got = int(closed.Code)
			}
			if got != want || string(c.stream.early) != sent {
				t.Errorf("%q: got code %d and %q, want %d", sent, got, c.stream.early, want)
			}
		})
	}
}
