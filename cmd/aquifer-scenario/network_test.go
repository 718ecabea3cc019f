package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

func freeAddr(t *testing.T) string {
	t.Helper()
	addr, err := port.Take()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// echo starts a server that sends back what it receives.
func echo(t *testing.T) (addr string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				_, _ = io.Copy(c, c)
			}()
		}
	}()
	return ln.Addr().String()
}

// proxiedEcho starts an echo server behind a proxy.
func proxiedEcho(t *testing.T, n *network, who func(net.Conn) (endpoint, bool)) *tcpProxy {
	t.Helper()
	d := &tcpProxy{to: "n2", addr: freeAddr(t), backend: echo(t), net: n, identify: who}
	if err := d.open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.close)
	return d
}

func dial(t *testing.T, addr string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// say sends a word and reports whether it comes back before the limit.
func say(t *testing.T, c net.Conn, limit time.Duration) bool {
	t.Helper()
	if err := c.SetDeadline(time.Now().Add(limit)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Write([]byte("word")); err != nil {
		return false
	}
	_, err := io.ReadFull(c, make([]byte, 4))
	return err == nil
}

const (
	long  = 10 * time.Second       // timeout for data that should arrive
	brief = 100 * time.Millisecond // wait for data that should not arrive
)

func TestProxyForwardsUntilLinkDrops(t *testing.T) {
	for _, c := range []struct{ from, to endpoint }{{"n1", "n2"}, {"n2", "n1"}} { // requests, responses
		n := newNetwork()
		conn := dial(t, proxiedEcho(t, n, always("n1")).addr)
		if !say(t, conn, long) {
			t.Fatal("no answer")
		}
		if err := n.drop(c.from, c.to); err != nil {
			t.Fatal(err)
		}
		if say(t, conn, brief) {
			t.Errorf("got a response although the link from %s to %s drops data", c.from, c.to)
		}
		n.heal(t.Context())
	}
}

func TestDropAffectsOnlyOneLink(t *testing.T) {
	n := newNetwork()
	d := proxiedEcho(t, n, always("n3"))
	if err := n.drop("n1", "n2"); err != nil {
		t.Fatal(err)
	}
	if !say(t, dial(t, d.addr), long) {
		t.Error("another node got no response")
	}
	n.heal(t.Context())
}

func TestHealRestoresTraffic(t *testing.T) {
	n := newNetwork()
	d := proxiedEcho(t, n, always("n1"))
	if err := n.drop("n1", "n2"); err != nil {
		t.Fatal(err)
	}
	n.heal(t.Context())
	if !say(t, dial(t, d.addr), long) {
		t.Error("no answer")
	}
	if err := n.drop("n1", "n2"); err != nil {
		t.Errorf("a second time: %v", err)
	}
	n.heal(t.Context())
}

func TestSlowLinkDelaysData(t *testing.T) {
	n := newNetwork()
	conn := dial(t, proxiedEcho(t, n, always("n1")).addr)
	if err := n.slow("n2", "n1", 300*time.Millisecond); err != nil {
		t.Fatal(err)
	}
	begin := time.Now()
	if !say(t, conn, long) {
		t.Fatal("no answer")
	}
	if took := time.Since(begin); took < 300*time.Millisecond {
		t.Errorf("took %s", took)
	}
	n.heal(t.Context())
}

func TestClosedProxyRefusesConnections(t *testing.T) {
	d := proxiedEcho(t, newNetwork(), always("n1"))
	d.close()
	d.close()
	if c, err := net.Dial("tcp", d.addr); err == nil {
		c.Close()
		t.Error("let in")
	}
	if err := errors.Join(d.open(), d.open()); err != nil {
		t.Fatal(err)
	}
	if !say(t, dial(t, d.addr), long) {
		t.Error("no answer")
	}
}

func TestProxyRejectsUnknownCallers(t *testing.T) {
	d := proxiedEcho(t, newNetwork(), func(net.Conn) (endpoint, bool) { return "", false })
	if say(t, dial(t, d.addr), long) {
		t.Error("an answer")
	}
}

func TestPackets(t *testing.T) {
	n := newNetwork()
	inner := packets(t)
	addr := freeAddr(t)
	a, err := newUDPProxy(&udpProxy{to: "n2", net: n, backend: netip.MustParseAddrPort(inner.LocalAddr().String()),
		identify: func(netip.AddrPort) (endpoint, bool) { return "n1", true }}, addr)
	if err != nil {
		t.Fatal(err)
	}
	defer a.close()
	outer, words := packets(t), 0
	arrives := func(limit time.Duration) bool {
		t.Helper()
		words++ // a new word, so that a late packet from before the heal is not mistaken for this one
		word := fmt.Sprint("word ", words)
		to := net.UDPAddrFromAddrPort(netip.MustParseAddrPort(addr))
		if _, err := outer.WriteTo([]byte(word), to); err != nil {
			t.Fatal(err)
		}
		if err := inner.SetReadDeadline(time.Now().Add(limit)); err != nil {
			t.Fatal(err)
		}
		for got := make([]byte, 10); ; {
			n, _, err := inner.ReadFrom(got)
			if err != nil || string(got[:n]) == word {
				return err == nil
			}
		}
	}
	if !arrives(long) {
		t.Error("lost without a fault")
	}
	n.lose([]endpoint{"n1", "n2"}, 1)
	if arrives(brief) {
		t.Error("not lost")
	}
	n.heal(t.Context())
	if err := n.slow("n1", "n2", brief); err != nil {
		t.Fatal(err)
	}
	begin := time.Now()
	if !arrives(long) || time.Since(begin) < brief {
		t.Error("the data was lost or not delayed")
	}
	n.heal(t.Context())
	if err := n.drop("n1", "n2"); err != nil {
		t.Fatal(err)
	}
	if arrives(brief) {
		t.Error("not dropped")
	}
}

func packets(t *testing.T) net.PacketConn {
	t.Helper()
	c, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}
