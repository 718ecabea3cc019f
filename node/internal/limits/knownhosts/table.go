package knownhosts

import (
	"context"
	"maps"
	"strconv"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// hostKind has a record without a value for each host. Its key is the hash in hex, and its time the start of the day.
	hostKind fleetstate.Kind = "known host"
	dayMS                    = int64(24 * time.Hour / time.Millisecond)
	// formerKey is the pair in which releases up to v0.13.0 have stored the days as CBOR.
	formerKey = "known hosts"
)

func (d days) records() (records []fleetstate.Record) {
	for host, day := range d {
		records = append(records, fleetstate.Record{
			Kind: hostKind, Key: strconv.FormatUint(host, 16), Scope: fanout.Fleet,
			Time: day * dayMS, Expires: (day + keptDays + 1) * dayMS,
		})
	}
	return records
}

// Follow adds the hosts in a table, now and after each change.
func (s *Set) Follow(ctx context.Context, t *fleetstate.Table) error {
	t.Watch(hostKind, func(changed []fleetstate.Record) {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, r := range changed {
			if host, err := strconv.ParseUint(r.Key, 16, 64); err == nil {
				s.set(host, r.Time/dayMS)
			}
		}
	})
	return t.Migrate(ctx, formerKey, formerKey+"\x00", func(pair store.Pair) ([]fleetstate.Record, error) {
		var stored days
		_ = cbor.Unmarshal(pair.Value, &stored) // an unreadable value adds nothing
		return stored.records(), nil
	})
}

// Flush writes the changes of Add to a table.
func (s *Set) Flush(t *fleetstate.Table) {
	s.mu.Lock()
	unshared := maps.Clone(s.unshared)
	clear(s.unshared)
	s.mu.Unlock()
	if len(unshared) > 0 {
		t.Merge(unshared.records()...)
	}
}
