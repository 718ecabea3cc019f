package storetest

import "github.com/aquifer-fleet/aquifer/node/store"

// keyValueTests cover store.KeyValues. They do nothing for a store without that optional interface.
func keyValueTests() map[string]func(*harness) {
	return map[string]func(*harness){"KeyValues/are written with a job, deleted and read in pages": keyValues}
}

func keyValues(h *harness) {
	s, ok := h.s.(store.KeyValues)
	if !ok {
		return
	}
	pair := func(key byte) store.Pair { return store.Pair{Key: []byte{key, 0}, Value: []byte{key}} }
	read := func(from byte, limit int) []store.Pair {
		got, err := h.s.(store.KeyValues).ReadPairs(h.ctx, []byte{from}, []byte{255, 1}, limit)
		h.ok(err)
		return got
	}
	h.equal(len(read(0, 1)), 0)
	w := h.add()
	h.begin(w)
	f := w.completion()
	f.Pairs = []store.Pair{pair(255), pair(0), pair(1)}
	_, err := h.s.Finish(h.ctx, f)
	h.ok(err)
	h.ok(s.WritePairs(h.ctx, []store.Pair{pair(2), {Key: []byte{255, 1}, Value: []byte{1}}, {Key: pair(1).Key}}))
	h.reopen()
	h.equal(read(0, 2), []store.Pair{pair(0), pair(2)})
	h.equal(read(3, 2), []store.Pair{pair(255)})
}
