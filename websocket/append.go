package websocket

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/internal/session"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// Change is what a node does to a transcript without a socket. One with only a Session just looks at it. Any other
// starts the transcript if there is none. Changes are sent between nodes as CBOR, and may be applied twice.
type Change struct {
	Session string `cbor:"1,keyasint"`
	// MessageID and Payload are those of an event to append. The ID has one of protocol's prefixes.
	MessageID string `cbor:"2,keyasint,omitempty"`
	Payload   []byte `cbor:"3,keyasint,omitempty"`
	// KeepUntil is transcript.Batch.KeepUntil.
	KeepUntil int64 `cbor:"4,keyasint,omitempty"`
	// Host becomes that of a site's session, unless it has one. A session of another host does not get the event.
	Host string `cbor:"5,keyasint,omitempty"`
	// Starts means that no node has the transcript, and Lost that one had it. The new one then begins with a marker.
	Starts bool `cbor:"6,keyasint,omitempty"`
	Lost   bool `cbor:"7,keyasint,omitempty"`
	// Split means that the sender has a transcript of the session too.
	Split bool `cbor:"8,keyasint,omitempty"`
	// Retires takes the transcript from its host, which then uses one of its own. Applied.Host gets RetiredPrefix.
	Retires bool `cbor:"9,keyasint,omitempty"`
	// OtherHost is listed as having a transcript of its own, unless it is the session's host.
	OtherHost string `cbor:"12,keyasint,omitempty"`
	// Incomplete adds a marker, because the session has had messages that this transcript lacks.
	Incomplete bool `cbor:"13,keyasint,omitempty"`
	// Live, in place of an event, is the ID of a job that is live in the session until the event with its outcome.
	Live string `cbor:"14,keyasint,omitempty"`
}

// RetiredPrefix is in no host's name.
const RetiredPrefix = " "

// Writes reports whether the change does more than look.
func (c *Change) Writes() bool {
	return c.adds() || c.Host != "" || c.OtherHost != "" || c.Starts || c.Incomplete
}

// adds reports whether the change has an event or a live job.
func (c *Change) adds() bool { return c.MessageID != "" || c.Live != "" }

// Applied is the result of a Change.
type Applied struct {
	// Epoch is that of the transcript, or 0 if there is none.
	Epoch uint64 `cbor:"1,keyasint,omitempty"`
	Host  string `cbor:"2,keyasint,omitempty"`
	// StreamID is that of the event. Duplicate means that an earlier change has recorded it.
	StreamID  protocol.Cursor `cbor:"3,keyasint,omitzero"`
	Duplicate bool            `cbor:"4,keyasint,omitempty"`
	// Overload is the limit because of which nothing was done.
	Overload *OverloadError `cbor:"5,keyasint,omitempty"`
	// OtherHosts are those that Change.OtherHost has listed. Only a change that just looks returns them.
	OtherHosts []string `cbor:"12,keyasint,omitempty"`
}

// HostOf returns Applied.Host for a transcript's Connections.
func HostOf(connections string) string {
	host, _ := session.HostsOf(connections)
	return host
}

// Error implements error.
func (o *OverloadError) Error() string { return o.Detail }

// Apply makes a change at the node that has the transcript. Each error is temporary, and fit for a client. That of a
// limit is an *OverloadError.
func (s *Server) Apply(ctx context.Context, c Change) (Applied, error) {
	apply := s.ApplyHere
	if s.cfg.Cluster != nil && s.cfg.Cluster.Apply != nil {
		apply = s.cfg.Cluster.Apply
	}
	done, err := apply(ctx, c)
	if done.Overload != nil {
		return done, done.Overload
	}
	return done, err
}

// ApplyHere makes a change in this server's store.
func (s *Server) ApplyHere(ctx context.Context, c Change) (done Applied, _ error) {
	if c.Writes() && s.cfg.Admit != nil {
		done.Overload = s.cfg.Admit()
		if done.Overload.lacksRoom() && c.MessageID == "" && !c.Starts { // a host's claim precedes its first read
			done.Overload = nil
		}
		if done.Overload != nil {
			return done, nil //nolint:nilerr // the limit travels to the caller's node in done
		}
	}
	err := s.shared.Live.For(c.Session).Do(ctx, func(ctx context.Context) (err error) {
		if !c.adds() || c.Lost || c.Host != "" {
			done, err = s.prepare(ctx, c)
		}
		if c.adds() && err == nil && (c.Host == "" || c.Host == done.Host) {
			done, err = s.append(ctx, c)
		}
		return err
	})
	switch {
	case err == nil, errors.Is(err, transcriptmove.ErrMoving):
		return done, err
	case errors.Is(err, transcript.ErrFull):
		return Applied{}, transcript.ErrFull
	case ctx.Err() == nil:
		s.shared.Warn("websocket transcript unavailable", "error", err)
	}
	return Applied{}, errors.New(storeFailure)
}

// prepare does all of a change but its event.
func (s *Server) prepare(ctx context.Context, c Change) (Applied, error) {
	if !c.Writes() {
		page, err := s.cfg.Store.Read(ctx, c.Session, protocol.Cursor{}, 1)
		host, others := session.HostsOf(page.Connections)
		return Applied{Epoch: page.Epoch, Host: host, OtherHosts: others}, err
	}
	for {
		state, err := s.cfg.Store.Open(ctx, c.Session)
		host, others := session.HostsOf(state.Connections)
		done := Applied{Epoch: state.Epoch, Host: host}
		b := transcript.Batch{Swap: &transcript.Swap{Old: state.Connections, New: state.Connections}}
		if done.Host == "" && c.Host != "" {
			done.Host = c.Host
			b.Swap.New = session.WithHosts(state.Connections, c.Host, others)
		}
		if c.OtherHost != "" && c.OtherHost != done.Host && lacksHost(others, c.OtherHost) {
			b.Swap.New = session.WithHosts(state.Connections, done.Host, append(others, c.OtherHost))
		}
		if c.Retires && done.Host == c.Host {
			b.Swap.New = session.WithHosts(state.Connections, RetiredPrefix+c.Host, others)
		}
		if c.Incomplete || (c.Lost && state.Newest == 0) {
			why := protocol.Envelope{Reason: protocol.ReasonTranscriptLost}
			b.Entries = append(b.Entries, transcript.Marker(why, time.Now()))
		}
		if err != nil || !b.Signals() {
			return done, err
		}
		if receipt, err := s.cfg.Store.Append(ctx, c.Session, b); err != nil || !receipt.Conflict {
			return done, err
		}
	}
}

func (s *Server) append(ctx context.Context, c Change) (Applied, error) {
	if c.Live != "" {
		b := transcript.Batch{Live: c.Live, Tenant: transcript.TenantOf(c.Session, "")}
		receipt, err := s.cfg.Store.Append(ctx, c.Session, b)
		return Applied{Epoch: receipt.Epoch, Host: c.Host}, err
	}
	event := transcript.Entry{
		Direction: transcript.FromBackend, Type: protocol.TypeEvent, MessageID: c.MessageID, Payload: c.Payload,
		RecordedAt: time.Now().UnixMilli(),
	}
	b := transcript.Batch{
		Entries: []transcript.Entry{event}, Unique: true, KeepUntil: c.KeepUntil, Chat: true,
		Tenant: transcript.TenantOf(c.Session, ""),
	}
	if event.IsResult() {
		b.Ended = strings.TrimPrefix(c.MessageID, protocol.PrefixJob)
	}
	receipt, err := s.shared.Append(ctx, c.Session, b)
	if err != nil {
		return Applied{}, err
	}
	outcome := receipt.Outcomes[0]
	if !outcome.Duplicate {
		s.appends.Inc()
	}
	at := receipt.StreamID(receipt.At(outcome.Seq))
	return Applied{Epoch: at.Epoch, Host: c.Host, StreamID: at, Duplicate: outcome.Duplicate}, nil
}
