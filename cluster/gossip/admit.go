package gossip

import (
	"io"
	"log"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	untrustedText = "the address is not in a trusted network"
	// rejection is memberlist's error message (type 13), with untrustedText in MessagePack. Without it, a rejected node would
	// take its seeds for dead, and form a second cluster.
	rejection = "\x0d\x81\xa5Error\xda\x00" + string(rune(len(untrustedText))) + untrustedText
	// rejectionTimeout bounds the time that a rejected stream stays open.
	rejectionTimeout = time.Second
)

// admittingTransport drops the packets and streams of the addresses that Config.Admit rejects. memberlist's own list of
// networks is not enough: on a stream, it checks only the address that a node claims, and tells any sender the members.
type admittingTransport struct {
	memberlist.NodeAwareTransport

	admit   func(netip.Addr) bool
	logger  *log.Logger
	packets chan *memberlist.Packet
	streams chan net.Conn
	closed  chan struct{}
	running sync.WaitGroup
}

func newAdmittingTransport(next memberlist.NodeAwareTransport, admit func(netip.Addr) bool, l *log.Logger) *admittingTransport {
	t := &admittingTransport{
		NodeAwareTransport: next, admit: admit, logger: l,
		packets: make(chan *memberlist.Packet), streams: make(chan net.Conn), closed: make(chan struct{}),
	}
	t.running.Go(t.filterPackets)
	t.running.Go(t.filterStreams)
	return t
}

func (t *admittingTransport) filterPackets() {
	for {
		select {
		case <-t.closed:
			return
		case p := <-t.NodeAwareTransport.PacketCh():
			if !t.admits(p.From) {
				continue
			}
			select {
			case <-t.closed:
			case t.packets <- p:
			}
		}
	}
}

func (t *admittingTransport) filterStreams() {
	for {
		select {
		case <-t.closed:
			return
		case c := <-t.NodeAwareTransport.StreamCh():
			if !t.admits(c.RemoteAddr()) {
				t.reject(c)
				continue
			}
			select {
			case <-t.closed:
				_ = c.Close()
			case t.streams <- c:
			}
		}
	}
}

func (t *admittingTransport) admits(sender net.Addr) bool {
	from, _ := netip.ParseAddrPort(sender.String()) // Admit rejects the zero address
	if t.admit(from.Addr().Unmap().WithZone("")) {
		return true
	}
	t.logger.Printf("[WARN] %s: %s", untrustedText, from.Addr())
	return false
}

// reject responds to a stream with an error. Any failure only costs the sender that explanation.
func (t *admittingTransport) reject(c net.Conn) {
	_ = c.SetDeadline(time.Now().Add(rejectionTimeout))
	t.running.Go(func() { _, _ = io.WriteString(c, rejection) })
	t.running.Go(func() {
		_, _ = io.Copy(io.Discard, c) // closing with unread bytes would reset the connection
		_ = c.Close()
	})
}

func (t *admittingTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }

func (t *admittingTransport) StreamCh() <-chan net.Conn { return t.streams }

func (t *admittingTransport) Shutdown() error {
	err := t.NodeAwareTransport.Shutdown() // it needs the filters to read
	close(t.closed)
	t.running.Wait()
	return err
}
