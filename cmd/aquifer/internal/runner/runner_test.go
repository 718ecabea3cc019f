package runner

import (
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
)

func TestTheNextNodeLearnsTheUsedTokens(t *testing.T) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	var ends [2]*conn
	for i, fd := range fds {
		f := os.NewFile(uintptr(fd), "socket")
		c, err := net.FileConn(f)
		if f.Close(); err != nil {
			t.Fatal(err)
		}
		defer c.Close() //nolint:revive // both ends are needed until the test ends
		ends[i] = newConn(c.(*net.UnixConn))
	}
	m, node := &member{conn: ends[0]}, ends[1]
	go func() {
		for node.receive(&poll{}) == nil {
			_ = node.send(report{UsedTokens: 7})
		}
	}()
	exited := make(chan struct{})
	exit := sync.OnceFunc(func() { close(exited) })
	if err := m.watch(exited, func(string) { exit() }); err != nil || m.hello.UsedTokens != 7 {
		t.Errorf("got %d tokens and %v, want 7", m.hello.UsedTokens, err)
	}
}
