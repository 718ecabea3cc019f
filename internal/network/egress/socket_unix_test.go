//go:build unix

package egress

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
)

// A reused connection may accept only part of a request in one write.
func TestPartialWriteOnReusedConnection(t *testing.T) {
	bodies, conns := make(chan string, 2), 0
	c := client(t, Config{Dial: func(context.Context, string, string) (net.Conn, error) {
		near, far := pair(t)
		conns++
		server := newConnection(far, conns)
		go func() {
			for req, body := server.next(); req != nil; req, body = server.next() {
				bodies <- body
				server.say(okResponse)
			}
			_ = far.Close()
		}()
		return near, near.(*net.UnixConn).SetWriteBuffer(1)
	}})
	payload := strings.Repeat("0123456789", smallRequestBytes/11)
	for range 2 {
		if status, _, err := fetch(t.Context(), c, request("POST", "http://192.0.2.1/", payload)); status != 200 {
			t.Fatal(status, err)
		}
		if body := <-bodies; body != payload {
			t.Errorf("%d of %d bytes came", len(body), len(payload))
		}
	}
	if conns != 1 {
		t.Errorf("%d connections were made", conns)
	}
}

// The request buffer is released once it is written, however long the response takes.
func TestRequestBufferIsReleasedBeforeTheResponse(t *testing.T) {
	near, far := pair(t)
	defer near.Close()
	defer far.Close()
	written, answered := make(chan struct{}), make(chan error)
	go func() {
		_, err := newSocket(near).writeAndWait([]byte("request"), func() { close(written) })
		answered <- err
	}()
	<-written
	_, err := far.Write([]byte("answer"))
	if err = errors.Join(err, <-answered); err != nil {
		t.Error(err)
	}
}

// pair returns both ends of a connection with small socket buffers.
func pair(t *testing.T) (near, far net.Conn) {
	t.Helper()
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	var ends [2]net.Conn
	for i, fd := range fds {
		f := os.NewFile(uintptr(fd), "socket")
		conn, err := net.FileConn(f)
		if err = errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		ends[i] = conn
	}
	return ends[0], ends[1]
}
