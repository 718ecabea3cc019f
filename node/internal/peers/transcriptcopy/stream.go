package transcriptcopy

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/holder"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

const (
	// pieceBytes is less than any node accepts from a peer. A larger message takes several requests.
	pieceBytes = 512 << 10
	// repairPause follows each page of an audit and each MiB that is resent, so that live sessions come first.
	repairPause = 20 * time.Millisecond
	// resendKeys is how many transcripts one step resends at most.
	resendKeys = 256
)

var (
	errRefused   = errors.New("the holder has ended the stream")
	errBehind    = errors.New("the holder has fallen behind")
	errUnchecked = errors.New("the holder has transcripts that this node's store lacks")
)

// stream is an unbroken sequence of updates to one holder. One goroutine uses it.
type stream struct {
	*Ward
	to        holder.Choice
	id        uint64
	confirmed bool // the holder has accepted a write

	auditFrom *transcript.Key // nil once all transcripts are audited
	lacking   map[transcript.Key]bool
	resending []transcriptmove.Position
	full      bool
}

// run returns nil when the node has another holder.
func (s *stream) run(ctx context.Context) error {
	if err := s.begin(ctx); err != nil {
		return err
	}
	var repairAt, heartbeatAt time.Time
	for {
		if choice, _ := s.Roster.Mine(); choice.Member.ID != s.to.Member.ID || choice.Epoch != s.to.Epoch {
			return nil
		}
		repairs := s.needsRepair() && !time.Now().Before(repairAt)
		if repairs {
			if err := s.repair(ctx); err != nil {
				return err
			}
		}
		if updates := s.outbox.pending(); len(updates) > 0 || !time.Now().Before(heartbeatAt) {
			if err := s.write(ctx, updates); err != nil {
				return err
			}
			heartbeatAt = time.Now().Add(heartbeat)
		}
		if !s.outbox.isOpen() {
			return errBehind
		}
		if repairs {
			repairAt = time.Now().Add(repairPause)
		}
		s.progress.Store(&progress{
			Choice: s.to, audited: s.auditFrom == nil, lacking: len(s.lacking) + len(s.resending), full: s.full,
		})
		pause := tick
		if s.needsRepair() {
			pause = time.Until(repairAt)
		}
		select {
		case <-s.wake:
		case <-time.After(pause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// begin fails unless this node's store has had everything that the holder has, because the audit would delete the rest.
func (s *stream) begin(ctx context.Context) error {
	s.id = rand.Uint64() | 1
	s.auditFrom = new(transcript.Key)
	s.lacking = make(map[transcript.Key]bool)
	m, err := send(ctx, s.Members, s.to.Member.ID, message{Op: opBegin, Ward: s.NodeID, Stream: s.id}, askTimeout)
	if err != nil {
		return err
	}
	switch includes, err := s.Source.Includes(ctx, m.State.Stamp); {
	case err != nil:
		return err
	case !includes, m.State.Sealed:
		return errUnchecked
	}
	s.outbox.open()
	return nil
}

func (s *stream) needsRepair() bool {
	return s.auditFrom != nil || (len(s.lacking)+len(s.resending) > 0 && !s.full)
}

// repair puts the next page of the audit into the outbox, or else some transcripts that the holder lacks.
func (s *stream) repair(ctx context.Context) (err error) {
	if s.auditFrom != nil {
		s.auditFrom, err = s.Source.Audit(ctx, *s.auditFrom)
		return err
	}
	if len(s.resending) == 0 {
		for key := range s.lacking {
			delete(s.lacking, key)
			s.resending = append(s.resending, transcriptmove.Position{Key: key})
			if len(s.resending) == resendKeys {
				break
			}
		}
	}
	s.resending, err = s.Source.Resend(ctx, s.resending)
	return err
}

// write sends updates, or a heartbeat if there are none.
func (s *stream) write(ctx context.Context, updates []transcriptmove.Update) error {
	began := time.Now()
	data, err := cbor.Marshal(updates)
	var response message
	for len(data) > 0 && err == nil {
		n := min(len(data), pieceBytes)
		request := message{Op: opWrite, Ward: s.NodeID, Stream: s.id, Data: data[:n], More: n < len(data)}
		response, err = send(ctx, s.Members, s.to.Member.ID, request, writeTimeout)
		if response.Refused {
			return errRefused
		}
		data = data[n:]
	}
	if err != nil {
		return err
	}
	s.outbox.confirm(len(updates), time.Since(began))
	for _, u := range updates {
		for _, d := range u.Deltas {
			if d.Base == 0 {
				delete(s.lacking, d.Key)
			}
		}
	}
	for _, key := range response.Lacking {
		s.lacking[key] = true
	}
	s.confirmed, s.full = true, response.Full
	return nil
}
