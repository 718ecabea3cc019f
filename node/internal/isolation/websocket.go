package isolation

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"
	"sync/atomic"

	"github.com/aquifer-fleet/aquifer/internal/provider/objects"
)

const (
	// maxMessageBytes fits the 15 MiB of audio that OpenAI accepts in one message.
	maxMessageBytes = 24 << 20

	// From RFC 6455.
	finalBit, extensionBits, controlBit, maskBit = 0x80, 0x70, 0x08, 0x80
	closeOpcode                                  = 0x08
	policyViolation                              = 1008
	maxReasonBytes                               = 123
)

// frame is the header of a WebSocket frame.
type frame struct {
	flags  byte
	size   int // of the header
	length uint64
	mask   [4]byte
}

// parseFrame reads the header at the start of b, and reports whether it is complete.
func parseFrame(b []byte) (f frame, complete bool) {
	var h [14]byte
	copy(h[:], b)
	f = frame{flags: h[0], size: 2, length: uint64(h[1] &^ maskBit)}
	switch f.length {
	case 126:
		f.size, f.length = 4, uint64(binary.BigEndian.Uint16(h[2:]))
	case 127:
		f.size, f.length = 10, binary.BigEndian.Uint64(h[2:])
	}
	if h[1]&maskBit != 0 {
		f.size += copy(f.mask[:], h[f.size:])
	}
	return f, len(b) >= f.size
}

// socket is the connection to a provider. It holds back each message of the client until it is checked like a request's body.
type socket struct {
	io.ReadWriteCloser
	attempt *attempt
	// farewell is the close frame for the client, once a message is rejected.
	farewell atomic.Pointer[bytes.Reader]

	// The writer owns these: an incomplete frame, and the frames and the content of an incomplete message.
	partial, held, message []byte

	// The reader owns these.
	scanner *objects.Scanner
	header  []byte // incomplete
	current frame  // its length is what remains
}

func newSocket(a *attempt, provider io.ReadWriteCloser) *socket {
	record := func(ref objects.Ref) { a.record(context.Background(), ref) } // a socket outlasts its attempt
	return &socket{ReadWriteCloser: provider, attempt: a, scanner: objects.NewScanner(a.op, record)}
}

// Write implements io.Writer.
func (s *socket) Write(p []byte) (int, error) {
	s.partial = append(s.partial, p...)
	for {
		f, complete := parseFrame(s.partial)
		if !complete {
			return len(p), nil
		}
		end := f.size + int(min(f.length, maxMessageBytes))
		if len(s.held)+end > maxMessageBytes || f.flags&extensionBits != 0 {
			return 0, s.reject(fmt.Errorf("a message must be uncompressed and have at most %d bytes", maxMessageBytes))
		}
		if len(s.partial) < end {
			return len(p), nil
		}
		if err := s.forward(f, s.partial[:end]); err != nil {
			return 0, err
		}
		if s.partial = s.partial[end:]; len(s.partial) == 0 {
			s.partial = nil // an idle socket keeps no buffer
		}
	}
}

func (s *socket) forward(f frame, raw []byte) error {
	if f.flags&controlBit == 0 {
		s.held = append(s.held, raw...)
		for i, c := range raw[f.size:] {
			s.message = append(s.message, c^f.mask[i%len(f.mask)])
		}
		if f.flags&finalBit == 0 {
			return nil
		}
		if err := s.check(s.message); err != nil {
			return s.reject(err)
		}
		raw, s.held, s.message = s.held, nil, nil
	}
	_, err := s.ReadWriteCloser.Write(raw)
	return err
}

func (s *socket) check(message []byte) error {
	request, err := objects.Read(s.attempt.op, "", "", message)
	if err != nil {
		return err
	}
	if s.attempt.op.Action == objects.Run { // a live session has responses, items and a conversation of its own
		maps.DeleteFunc(request.Refs, func(ref objects.Ref, _ bool) bool {
			return ref.Kind == objects.Responses || ref.Kind == objects.Items || ref.Kind == "conversations"
		})
	}
	return s.attempt.check(context.Background(), request.Refs)
}

// reject closes the provider's connection. Read then gives the client the reason.
func (s *socket) reject(err error) error {
	reason := err.Error()
	reason = strings.ToValidUTF8(reason[:min(len(reason), maxReasonBytes)], "")
	header := binary.BigEndian.AppendUint16([]byte{finalBit | closeOpcode, byte(2 + len(reason))}, policyViolation)
	s.farewell.Store(bytes.NewReader(append(header, reason...)))
	return errors.Join(err, s.Close())
}

// CloseWrite passes on the end of the client's messages.
func (s *socket) CloseWrite() error {
	if s.farewell.Load() != nil {
		return nil
	}
	if c, ok := s.ReadWriteCloser.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Read implements io.Reader.
func (s *socket) Read(p []byte) (int, error) {
	n, err := s.ReadWriteCloser.Read(p)
	betweenFrames := s.current.length == 0 && len(s.header) == 0
	if farewell := s.farewell.Load(); farewell != nil && betweenFrames {
		return farewell.Read(p)
	}
	for rest := p[:n]; len(rest) > 0; {
		if s.current.length == 0 {
			s.header, rest = append(s.header, rest[0]), rest[1:]
			if f, complete := parseFrame(s.header); complete {
				s.current, s.header = f, s.header[:0]
			}
			continue
		}
		size := min(uint64(len(rest)), s.current.length)
		if s.current.flags&controlBit == 0 && s.attempt.op.Kind == objects.Responses {
			_, _ = s.scanner.Write(rest[:size])
		}
		s.current.length, rest = s.current.length-size, rest[size:]
	}
	return n, err
}
