package main

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"
	"golang.org/x/sync/errgroup"
)

// wsPayload is the payload of every command and event: 128 bytes of JSON.
const wsPayload = `{"text":"` + "0123456789012345678901234567890123456789012345678901234567890123456789" +
	"01234567890123456789012345678901234567890123456" + `"}`

// messagesPerCommand counts what a node records for one round trip: the command, its ack and its event.
const messagesPerCommand = 3

// wsStall is how long a session may wait for a handshake or a response before the run fails.
const wsStall = time.Minute

// wsLoad is a set of client sessions at one proxy.
type wsLoad struct {
	protocol wsProtocol
	sessions []*wsSession
}

// wsSession is one client. Its reader runs for as long as the socket is open, so that pings get their pongs.
type wsSession struct {
	protocol wsProtocol
	number   int
	conn     *websocket.Conn
	epoch    string // of the proxy's history; valid once a reply has arrived
	sent     int
	replies  chan wsReply // closed when the socket has ended
	err      error        // why it ended; valid once replies is closed
}

// wsReply is an ack or an event, with the number of the command that it responds to.
type wsReply struct {
	event   bool
	command int
}

// grow opens sessions until there are n. Each completes one round trip, which proves that it has a backend.
func (l *wsLoad) grow(ctx context.Context, n int) error {
	from := len(l.sessions)
	l.sessions = append(l.sessions, make([]*wsSession, n-from)...)
	return l.each(ctx, from, 32, func(ctx context.Context, i int) (err error) {
		if l.sessions[i], err = l.open(ctx, i, "", 0); err != nil {
			return err
		}
		return l.sessions[i].roundTrip(ctx)
	})
}

// each calls do for every session number from from on, at most limit at a time.
func (l *wsLoad) each(ctx context.Context, from, limit int, do func(ctx context.Context, i int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(limit)
	for i := from; i < len(l.sessions); i++ {
		group.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, wsStall)
			defer cancel()
			if err := do(ctx, i); err != nil {
				return fmt.Errorf("session %d: %w", i, err)
			}
			return nil
		})
	}
	return group.Wait()
}

// open connects a session. One that resumes has an epoch, and has already sent commands.
func (l *wsLoad) open(ctx context.Context, i int, epoch string, sent int) (*wsSession, error) {
	conn, err := l.protocol.dial(ctx, i, epoch)
	if err != nil {
		return nil, err
	}
	s := &wsSession{protocol: l.protocol, number: i, conn: conn, epoch: epoch, sent: sent, replies: make(chan wsReply, 2*max(sent, 1))}
	go func() {
		s.err = s.read()
		close(s.replies)
	}()
	return s, nil
}

func (l *wsLoad) close() {
	for _, s := range l.sessions {
		if s != nil {
			_ = s.conn.CloseNow() // the measurement is over
		}
	}
}

// saturate runs round trips on every session, one at a time on each, for d. It returns the round trips
// that were completed and the time they took.
func (l *wsLoad) saturate(ctx context.Context, d time.Duration) (commands int64, took time.Duration, err error) {
	const perBackendHandshake = time.Second / 20 // the default pace, to which a node falls back on a busy machine
	ctx, cancel := context.WithTimeout(ctx, d+wsStall+time.Duration(len(l.sessions))*perBackendHandshake)
	defer cancel()
	group, ctx := errgroup.WithContext(ctx)
	var total atomic.Int64
	start := time.Now()
	for i, s := range l.sessions {
		group.Go(func() error {
			for more := true; more; more = time.Since(start) < d {
				if err := s.roundTrip(ctx); err != nil {
					return fmt.Errorf("session %d: %w", i, err)
				}
				total.Add(1)
			}
			return nil
		})
	}
	err = group.Wait()
	return total.Load(), time.Since(start), err
}

// roundTrip sends a command and waits for its responses.
func (s *wsSession) roundTrip(ctx context.Context) error {
	s.sent++
	command := fmt.Appendf(nil, `{"type":"command","message_id":"%d","payload":%s}`, s.sent, wsPayload)
	// The library starts a timer for each write under a context that can end. One small write never blocks.
	if err := s.conn.Write(context.WithoutCancel(ctx), websocket.MessageText, s.protocol.encode(s.number, command)); err != nil {
		return err
	}
	return s.expect(ctx, s.sent)
}

// expect requires a command's ack and its event, once each and in that order.
func (s *wsSession) expect(ctx context.Context, command int) error {
	for _, want := range []wsReply{{command: command}, {command: command, event: true}} {
		select {
		case got, open := <-s.replies:
			if !open {
				return s.err
			}
			if got != want {
				return fmt.Errorf("a message was lost, repeated or reordered: got %+v, want %+v", got, want)
			}
		case <-ctx.Done():
			return fmt.Errorf("no response to command %d: %w", command, ctx.Err())
		}
	}
	return nil
}

func (s *wsSession) read() error {
	for {
		_, frame, err := s.conn.Read(context.Background())
		if err != nil {
			return err
		}
		if s.epoch == "" {
			s.epoch = string(field(frame, "epoch"))
		}
		messages, err := s.protocol.decode(s.conn, frame)
		for i := 0; i < len(messages) && err == nil; i++ {
			err = s.receive(messages[i])
		}
		if err != nil {
			return err
		}
	}
}

func (s *wsSession) receive(message []byte) error {
	var reply wsReply
	idField := "message_id"
	switch string(field(message, "type")) {
	case "ack":
	case "event":
		reply.event, idField = true, "caused_by"
	case "error":
		return fmt.Errorf("the node sent %s", message)
	default:
		return nil
	}
	reply.command, _ = strconv.Atoi(string(field(message, idField))) // 0 matches no command
	select {
	case s.replies <- reply:
		return nil
	default:
		return fmt.Errorf("more responses than commands: %s", message)
	}
}
