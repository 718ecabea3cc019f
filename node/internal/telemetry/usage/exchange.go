package usage

import (
	"context"
	"maps"
	"slices"
	"time"
)

const (
	// maxDeltaBytes keeps a message well below the 1 MiB that a node reads of a peer's response.
	maxDeltaBytes = 384 << 10
	// rowBytes is the most that a row and its writer take in a message, besides the names.
	rowBytes = 180
)

// message is a request or a response of an exchange, after which two nodes have the same rows.
type message struct {
	// From is the first day that a request concerns.
	From Day `cbor:"1,keyasint,omitempty"`
	// Vectors are the sender's. A response has only those of the days on which the requester is ahead.
	Vectors map[Day]vector `cbor:"2,keyasint,omitempty"`
	Deltas  []delta        `cbor:"3,keyasint,omitempty"`
	// More is set if rows did not fit into Deltas.
	More bool `cbor:"4,keyasint,omitempty"`
}

// delta holds the rows of a day that have changed after a vector. They are sorted by version, so that a prefix is a valid delta too.
type delta struct {
	Day   Day    `cbor:"1,keyasint"`
	After vector `cbor:"2,keyasint"`
	Rows  []row  `cbor:"3,keyasint"`
}

// exchange gets the rows since from that this node lacks, and sends those that the peer lacks. Both nodes may keep counting, so it
// ends with what they had at its start. If the store takes no more history, it exchanges today's rows and returns that error.
func (l *Ledger) exchange(ctx context.Context, from Day, now time.Time, send func(message) (message, error)) error {
	var request message
	var saveErr error
	for first := true; ; first = false {
		if err := l.makeRoom(ctx, now); err != nil {
			from, saveErr = DayOf(now), err
		}
		request.From, request.Vectors = from, l.vectors(from)
		response, err := send(request)
		if err != nil {
			return err
		}
		l.merge(response.Deltas)
		peerLacksRows := request.More || first && len(response.Vectors) > 0
		if !peerLacksRows && !response.More {
			return saveErr
		}
		if request, err = l.changesAfter(ctx, response.Vectors); err != nil {
			return err
		}
	}
}

// respond is the peer's side of exchange.
func (l *Ledger) respond(ctx context.Context, request message, now time.Time) (message, error) {
	l.merge(request.Deltas)
	from := max(request.From, l.firstKept(now))
	if l.makeRoom(ctx, now) != nil { // Run logs a failing store
		from = DayOf(now)
	}
	mine := l.vectors(from)
	behind := make(map[Day]vector)
	for day, v := range mine {
		if v.aheadOf(request.Vectors[day]) {
			behind[day] = request.Vectors[day]
		}
	}
	response, err := l.changesAfter(ctx, behind)
	response.Vectors = make(map[Day]vector)
	for day, v := range request.Vectors {
		if day >= from && v.aheadOf(mine[day]) {
			response.Vectors[day] = mine[day]
		}
	}
	return response, err
}

// changesAfter returns a message with the rows that a peer lacks on the given days. The latest day comes first, because limits
// depend on it.
func (l *Ledger) changesAfter(ctx context.Context, peer map[Day]vector) (m message, _ error) {
	size := 0
	for _, day := range slices.Backward(slices.Sorted(maps.Keys(peer))) {
		known := peer[day]
		rows, err := l.rowsOf(ctx, day, func(r *row) bool { return r.Version > known[r.ID.Writer] })
		if err != nil {
			return m, err
		}
		d := delta{Day: day, After: vector{}}
		for _, r := range slices.SortedFunc(maps.Values(rows), byVersion) {
			size += rowBytes + len(r.Key.User) + len(r.Key.Route) + len(r.Key.Model)
			if m.More = size > maxDeltaBytes; m.More {
				break
			}
			d.Rows = append(d.Rows, r)
			d.After[r.ID.Writer] = known[r.ID.Writer]
		}
		m.Deltas = append(m.Deltas, d)
		if m.More {
			break
		}
	}
	return m, nil
}

func (l *Ledger) merge(deltas []delta) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, d := range deltas {
		for i := range d.Rows {
			r := &d.Rows[i]
			switch {
			case r.isMark():
				l.noteMark(r)
			case l.marks.covers(d.Day, r):
				r.Key.User = Deleted
			}
		}
		l.tableOf(d.Day).merge(d)
	}
}
