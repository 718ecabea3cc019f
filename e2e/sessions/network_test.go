package sessions_test

import (
	"cmp"
	"net"
	"sync/atomic"
	"testing"
	"time"
)

// network is a phone's connection to a site, as a TCP proxy.
type network struct {
	// A connection that began before the last change stays open, and carries nothing.
	changes atomic.Int64
	// offline refuses new connections.
	offline atomic.Bool
	// bytesPerSecond limits each direction of a connection, unless it is 0.
	bytesPerSecond atomic.Int64
	// movedTo, once it is set, replaces the address of the site.
	movedTo atomic.Value
}

// start relays to addr until the test ends, and returns the URL for a client. With resets, the site sees a dead connection end.
func (n *network) start(t *testing.T, addr string, resets bool) string {
	return serveTCP(t, func(phone net.Conn) {
		defer phone.Close()
		// A connection begins with its first byte. Chromium opens spare ones, and a reload would wait on a dead one for good.
		first := make([]byte, 1)
		if _, err := phone.Read(first); err != nil || n.offline.Load() {
			return
		}
		moved, _ := n.movedTo.Load().(string)
		site, err := new(net.Dialer).DialContext(t.Context(), "tcp", cmp.Or(moved, addr))
		if err != nil {
			return
		}
		defer site.Close()
		_, _ = site.Write(first) // the relays notice a failure
		began := n.changes.Load()
		alive := func() bool { return n.changes.Load() == began }
		go n.relay(site, phone, alive)
		n.relay(phone, site, alive)
		if resets {
			_ = site.Close()
		}
		<-t.Context().Done()
	})
}

func (n *network) relay(to, from net.Conn, alive func() bool) {
	packet := make([]byte, 1400)
	for {
		size, err := from.Read(packet)
		if !alive() {
			return
		}
		if err != nil {
			_ = to.Close()
			return
		}
		if rate := n.bytesPerSecond.Load(); rate > 0 {
			<-time.After(time.Duration(size) * time.Second / time.Duration(rate))
		}
		_, _ = to.Write(packet[:size]) // the other direction notices a failure
	}
}
