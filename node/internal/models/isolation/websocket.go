package isolation

import (
	"context"
	"fmt"
	"io"
	"maps"

	"github.com/aquifer-fleet/aquifer/internal/network/wstap"
	"github.com/aquifer-fleet/aquifer/internal/provider/objects"
)

// maxMessageBytes fits the 15 MiB of audio that OpenAI accepts in one message.
const maxMessageBytes = 24 << 20

// socket is the connection to a provider. It holds back each message of the client until it is checked like a request's body.
type socket struct {
	*wstap.Conn
	attempt *attempt

	// The writer owns these: an incomplete frame, and the frames and the content of an incomplete message.
	partial, held, message []byte
}

func newSocket(a *attempt, provider io.ReadWriteCloser) *socket {
	record := func(ref objects.Ref) { a.record(context.Background(), ref) } // a socket outlasts its attempt
	scanner := objects.NewScanner(a.op, record)
	return &socket{attempt: a, Conn: wstap.NewConn(provider, func(data []byte, _ bool) {
		if a.op.Kind == objects.Responses {
			_, _ = scanner.Write(data)
		}
	})}
}

// Write implements io.Writer.
func (s *socket) Write(p []byte) (int, error) {
	s.partial = append(s.partial, p...)
	for {
		f, complete := wstap.ParseFrame(s.partial)
		if !complete {
			return len(p), nil
		}
		end := f.Size + int(min(f.Length, maxMessageBytes))
		if len(s.held)+end > maxMessageBytes || f.HasExtension() {
			return 0, s.Reject(fmt.Errorf("a message must be uncompressed and have at most %d bytes", maxMessageBytes))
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

func (s *socket) forward(f wstap.Frame, raw []byte) error {
	if f.IsData() {
		s.held = append(s.held, raw...)
		s.message = f.AppendUnmasked(s.message, raw[f.Size:], 0)
		if !f.IsFinal() {
			return nil
		}
		if err := s.check(s.message); err != nil {
			return s.Reject(err)
		}
		raw, s.held, s.message = s.held, nil, nil
	}
	_, err := s.Conn.Write(raw)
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
