package storetest

import "github.com/aquifer-fleet/aquifer/node/store"

// ownerRecordTests cover store.OwnerRecords. They do nothing for a store without that optional interface.
func ownerRecordTests() map[string]func(*harness) {
	return map[string]func(*harness){"OwnerRecords/are written with a job, deleted and read in pages": ownerRecords}
}

func ownerRecords(h *harness) {
	s, ok := h.s.(store.OwnerRecords)
	if !ok {
		return
	}
	record := func(key byte) store.OwnerRecord { return store.OwnerRecord{Key: []byte{key, 0}, Value: []byte{key}} }
	read := func(from byte, limit int) []store.OwnerRecord {
		got, err := h.s.(store.OwnerRecords).ReadOwners(h.ctx, []byte{from}, limit)
		h.ok(err)
		return got
	}
	h.equal(len(read(0, 1)), 0)
	w := h.add()
	h.begin(w)
	f := w.completion()
	f.Owners = []store.OwnerRecord{record(255), record(0), record(1)}
	_, err := h.s.Finish(h.ctx, f)
	h.ok(err)
	h.ok(s.WriteOwners(h.ctx, []store.OwnerRecord{record(2), {Key: record(1).Key}}))
	h.reopen()
	h.equal(read(0, 2), []store.OwnerRecord{record(0), record(2)})
	h.equal(read(3, 2), []store.OwnerRecord{record(255)})
}
