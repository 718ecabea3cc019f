package main

import (
	"fmt"
	"net"
	"os"
	"strconv"

	"github.com/aquifer-fleet/aquifer/internal/testkit/child"
)

// sinks is the subprocess that runs the target and the receiver. One goroutine in this process reads its events in order.
type sinks struct {
	*child.Process
	target   string // host:port
	receiver string
	seen     chan error // receives the result of readEvents
}

// startSinks starts the process and calls see for each event, always from one goroutine, until close.
func startSinks(dir string, w workload, see func(event)) (*sinks, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w", err)
	}
	target, targetAddr, err := loopback()
	if err != nil {
		return nil, err
	}
	defer target.Close() // the subprocess has its own descriptor
	receiver, receiverAddr, err := loopback()
	if err != nil {
		return nil, err
	}
	defer receiver.Close()
	events, eventsIn, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("pipe of the sinks: %w", err)
	}
	defer eventsIn.Close()

	s := &sinks{target: targetAddr, receiver: receiverAddr, seen: make(chan error, 1)}
	s.Process, err = child.Start(child.Program{
		Name: "sinks", Path: self, Dir: dir, Files: []*os.File{target, receiver, eventsIn},
		Args: []string{"sinks", "--body=" + strconv.Itoa(w.Body), "--certificate=" + w.certificate, "--http2=" + strconv.FormatBool(w.http2)},
	})
	if err != nil {
		events.Close()
		return nil, err
	}
	go func() {
		defer events.Close()
		s.seen <- readEvents(events, see)
	}()
	return s, nil
}

// close stops the process. After it returns, see is no longer called.
func (s *sinks) close() error {
	stopped := s.Terminate(stopTimeout)
	if err := <-s.seen; err != nil {
		return err
	}
	return stopped
}

// loopback opens a listener on a free port of the loopback interface, as a file to be inherited.
func loopback() (*os.File, string, error) {
	ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return nil, "", fmt.Errorf("listen: %w", err)
	}
	defer ln.Close()
	f, err := ln.File()
	if err != nil {
		return nil, "", fmt.Errorf("listener as a file: %w", err)
	}
	return f, ln.Addr().String(), nil
}
