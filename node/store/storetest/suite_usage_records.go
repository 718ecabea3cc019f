package storetest

import (
	"bytes"
	"maps"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// usageRecordTests cover store.UsageRecords. They do nothing for a store without that optional interface.
func usageRecordTests() map[string]func(*harness) {
	return map[string]func(*harness){"UsageRecords/are set, deleted and read by prefix": usageRecords}
}

func usageRecords(h *harness) {
	s, ok := h.s.(store.UsageRecords)
	if !ok {
		return
	}
	expect := func(want map[string][]byte) {
		got, err := h.s.(store.UsageRecords).ReadUsage(h.ctx, "b/")
		h.ok(err)
		if !maps.EqualFunc(got, want, bytes.Equal) {
			h.t.Errorf("got the records %q, want %q", got, want)
		}
	}
	expect(nil)
	h.ok(s.WriteUsage(h.ctx, map[string][]byte{"a/1": {1}, "b/1": {2}, "b/2": {3}, "b/~": {4}, "b0": {5}}))
	h.ok(s.WriteUsage(h.ctx, map[string][]byte{"b/1": {6}, "b/2": nil, "b/3": nil}))
	h.reopen()
	expect(map[string][]byte{"b/1": {6}, "b/~": {4}})
}
