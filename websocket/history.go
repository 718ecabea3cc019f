package websocket

import (
	"context"
	"fmt"
	"math"
	"net/url"
	"strconv"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// window is the part of the history that a handshake asks for. The zero window is all of it.
type window struct {
	from, until *protocol.Cursor // nil if not given
	last        *uint64
}

func parseWindow(params url.Values) (w window, err error) {
	if w.from, err = optionalCursor(params, protocol.ParamFrom); err != nil {
		return w, err
	}
	if w.until, err = optionalCursor(params, protocol.ParamUntil); err != nil {
		return w, err
	}
	if text := params.Get(protocol.ParamLast); text != "" {
		last, err := strconv.ParseUint(text, 10, 31)
		if err != nil {
			return w, fmt.Errorf("last must be an integer from 0 to %d, got %.64q", math.MaxInt32, text)
		}
		w.last = &last
	}
	for _, name := range []string{protocol.ParamAfter, protocol.ParamEpoch} {
		if text := params.Get(name); w != (window{}) && text != "" && text != "0-0" {
			return w, fmt.Errorf("%s must be absent with last, from or until, got %.64q", name, text)
		}
	}
	return w, nil
}

func optionalCursor(params url.Values, name string) (*protocol.Cursor, error) {
	if params.Get(name) == "" {
		return nil, nil //nolint:nilnil // not given
	}
	c, err := protocol.ParseCursor(params.Get(name))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return &c, nil
}

// positions returns the position after which the replay of a window starts, and that of its last entry.
func (s *Server) positions(ctx context.Context, q request, b transcript.Bounds) (after, end protocol.Cursor, _ error) {
	after = b.At(b.Oldest - 1)
	end = b.At(b.Newest)
	if q.window.until != nil {
		end = retained(b, *q.window.until)
	}
	if q.window.from != nil {
		after = b.At(min(retained(b, *q.window.from).Seq, end.Seq))
	}
	if q.window.last == nil {
		return after, end, nil
	}
	if q.site != nil && q.site.commands {
		return b.At(end.Seq - min(*q.window.last, end.Seq-after.Seq)), end, nil
	}
	// Commands are numbered but not replayed, so the start moves back until it has passed enough other entries.
	start := end
	for missing := *q.window.last; missing > 0 && start.Seq > after.Seq; {
		upTo := start.Seq
		start.Seq -= min(missing, start.Seq-after.Seq)
		if start == after {
			break
		}
		found, err := s.countReplayed(ctx, q.session, start, upTo)
		if err != nil {
			return after, end, err
		}
		missing -= found
	}
	return start, end, nil
}

// retained returns the position of a cursor, or that before the oldest entry if the transcript does not have it.
func retained(b transcript.Bounds, streamID protocol.Cursor) protocol.Cursor {
	position, exists := b.Position(streamID)
	if !exists || position.Epoch != b.Epoch || position.Seq < b.Oldest || position.Seq > b.Newest {
		return b.At(b.Oldest - 1)
	}
	return position
}

// countReplayed counts the entries other than commands that follow a position, up to a number.
func (s *Server) countReplayed(ctx context.Context, id string, at protocol.Cursor, upTo uint64) (n uint64, _ error) {
	for at.Seq < upTo {
		var page transcript.Page
		err := s.shared.Replays.For(id).Do(ctx, func(ctx context.Context) (err error) {
			page, err = s.cfg.Store.Read(ctx, id, at, min(int(upTo-at.Seq), s.cfg.ReadBatch))
			return err
		})
		if err != nil || len(page.Entries) == 0 {
			return n, err
		}
		for i := range page.Entries {
			at = page.Entries[i].Cursor
			if page.Entries[i].Direction == transcript.FromBackend && at.Seq <= upTo {
				n++
			}
		}
	}
	return n, nil
}
