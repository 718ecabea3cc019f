package pauses

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// A custom store without store.KeyValues cannot hold the table, so it gets a copy of each of this package's records.
// The copy is the name of an override: OverridePrefix and the record in base64. Releases up to v0.13.0 kept their
// records in such names with any store (former.go).

// OverridePrefix starts the name of an override that holds a record. No host has such a name.
const OverridePrefix = "backend@"

// loadOverrides adds the records that are stored as overrides to the table, and deletes those that it has replaced.
func (s *Service) loadOverrides(ctx context.Context) error {
	overrides, err := s.cfg.Store.Overrides(ctx, time.Now())
	if err != nil {
		return fmt.Errorf("load paused backends: %w", err)
	}
	former := make(formerRecords)
	var found []fleetstate.Record
	for name, o := range overrides {
		text, ok := strings.CutPrefix(name, OverridePrefix)
		if !ok {
			continue
		}
		s.copies[name] = true
		var r fleetstate.Record
		if encoded, err := base64.RawURLEncoding.DecodeString(text); err == nil && cbor.Unmarshal(encoded, &r) == nil {
			found = append(found, r)
		} else {
			former[text] = formerRecord{Paused: o.Paused, At: o.SetAt}
		}
	}
	if len(s.copies) == 0 {
		return nil
	}
	s.cfg.Table.Merge(s.convert(former)...)
	if len(former) > 0 { // those releases stored a record after they had applied it
		for host, c := range readRecords(s.cfg.Table, s.cfg.Region).byHost() {
			found = append(found, followedKind.record(fanout.Node, host, c, max(c.Pause.At, c.LimitAt)))
		}
	}
	s.cfg.Table.Merge(found...)
	_ = s.saveCopies(ctx) // a full disk must not keep the node from starting, and follow tries again
	return nil
}

// saveCopies stores the copies that the store needs, and then deletes all others. The caller holds the following slot.
func (s *Service) saveCopies(ctx context.Context) error {
	needed := make(map[string]bool)
	if s.cfg.TableInMemory {
		for _, kind := range append(commandKinds(), followedKind.name()) {
			for _, r := range s.cfg.Table.All(kind) {
				r.Writer = fleetstate.Writer{}
				encoded, _ := cbor.Marshal(r) // a Record always encodes
				needed[OverridePrefix+base64.RawURLEncoding.EncodeToString(encoded)] = true
			}
		}
	} else if len(s.copies) > 0 {
		if err := s.cfg.Table.Save(ctx); err != nil {
			return err
		}
	}
	for name := range needed {
		if s.copies[name] {
			continue
		}
		// A store deletes an override without a pause or a limit. The limit, which nothing reads, keeps it.
		if err := s.cfg.Store.Override(ctx, name, store.Override{MaxConcurrent: 1}); err != nil {
			return fleetstate.NotStored(err)
		}
		s.copies[name] = true
	}
	for name := range s.copies {
		if needed[name] {
			continue
		}
		if err := s.cfg.Store.Override(ctx, name, store.Override{}); err != nil {
			return fleetstate.NotStored(err)
		}
		delete(s.copies, name)
	}
	return nil
}
