package valkeytest

import (
	"bufio"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// Stub is a fake server with scripted replies, for replies that a real server does not send on demand.
type Stub struct {
	// Addr is host:port.
	Addr string

	listener net.Listener
	answer   func(command []string) string
	serving  sync.WaitGroup

	// mu guards open, so that close finds every connection.
	mu   sync.Mutex
	open map[net.Conn]bool // nil: closed
}

// Replies for a Stub, in wire format.
const (
	// OK is the success reply.
	OK = "+OK\r\n"
	// Nothing is the nil reply.
	Nothing = "$-1\r\n"
	// Hang sends no reply.
	Hang = ""
	// Cut closes the connection in the middle of a reply.
	Cut = "$100\r\nonly the st"
)

// Error returns an error reply. text starts with an error code such as READONLY.
func Error(text string) string { return "-" + text + "\r\n" }

// NewStub starts a Stub that listens until the test ends. It calls answer with each command as the client sent it, possibly
// concurrently, and sends the result. The Stub handles the connection handshake itself, as a standalone RESP2 server.
func NewStub(t testing.TB, answer func(command []string) string) *Stub {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &Stub{Addr: l.Addr().String(), listener: l, answer: answer, open: make(map[net.Conn]bool)}
	s.serving.Go(s.accept)
	t.Cleanup(s.close)
	return s
}

// URL returns the Stub's URL.
func (s *Stub) URL() string { return "valkey://" + s.Addr }

func (s *Stub) accept() {
	for {
		c, err := s.listener.Accept()
		if err != nil {
			return
		}
		s.mu.Lock()
		if s.open == nil {
			c.Close()
		} else {
			s.open[c] = true
			s.serving.Go(func() { s.serve(c) })
		}
		s.mu.Unlock()
	}
}

func (s *Stub) close() {
	s.listener.Close()
	s.mu.Lock()
	for c := range s.open {
		c.Close()
	}
	s.open = nil
	s.mu.Unlock()
	s.serving.Wait()
}

func (s *Stub) serve(c net.Conn) {
	defer func() {
		c.Close()
		s.mu.Lock()
		delete(s.open, c)
		s.mu.Unlock()
	}()
	for r := bufio.NewReader(c); ; {
		command, err := read(r)
		if err != nil {
			return
		}
		text := s.reply(command)
		if _, err := io.WriteString(c, text); err != nil || text == Cut {
			return
		}
	}
}

func (s *Stub) reply(command []string) string {
	switch strings.ToUpper(command[0]) {
	case "HELLO":
		return Error("ERR unknown command 'HELLO'")
	case "CLUSTER":
		return Error("ERR This instance has cluster support disabled")
	case "CLIENT":
		return OK
	case "PING":
		return "+PONG\r\n"
	default:
		return s.answer(command)
	}
}

// read reads one command: an array of strings.
func read(r *bufio.Reader) ([]string, error) {
	n, err := readLength(r)
	if err != nil {
		return nil, err
	}
	command := make([]string, n)
	for i := range command {
		length, err := readLength(r)
		if err != nil {
			return nil, err
		}
		word := make([]byte, length+len("\r\n"))
		if _, err := io.ReadFull(r, word); err != nil {
			return nil, err
		}
		command[i] = string(word[:length])
	}
	return command, nil
}

// readLength reads a line that consists of a type byte and a length.
func readLength(r *bufio.Reader) (int, error) {
	line, err := r.ReadString('\n')
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(line)[1:])
}
