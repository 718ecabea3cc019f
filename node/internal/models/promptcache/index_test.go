package promptcache

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
)

// checkIndex compares an index's counters with its entries.
func checkIndex(t *rapid.T, x *index) {
	var cached, hashes, owned int
	evicted := false
	count := func(e *entry) {
		if e.evicted != evicted {
			t.Fatalf("evicted is %t on the wrong side of firstEvicted", e.evicted)
		}
		if !evicted {
			cached += e.tokens()
		}
		hashes, owned = hashes+len(e.blocks), owned+len(e.blocks)-e.from
		for _, hash := range e.blocks[e.from:] {
			if x.owners[hash] != e {
				t.Fatalf("an entry does not own its block %d", hash)
			}
		}
	}
	for el := x.running.Front(); el != nil; el = el.Next() {
		count(el.Value.(*entry))
	}
	for el := x.idle.Front(); el != nil; el = el.Next() {
		evicted = evicted || el == x.firstEvicted
		count(el.Value.(*entry))
	}
	if cached != x.cached || hashes != x.hashes || owned != len(x.owners) {
		t.Fatalf("the entries have %d tokens, %d hashes and %d blocks; the index has %d, %d and %d",
			cached, hashes, owned, x.cached, x.hashes, len(x.owners))
	}
}

func TestIndexStaysConsistent(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var x index
		var running []*entry
		t.Repeat(map[string]func(*rapid.T){
			"start": func(t *rapid.T) {
				e, hash := new(entry), uint64(1)
				for _, branch := range rapid.SliceOfN(rapid.Uint64Range(0, 1), 1, 6).Draw(t, "path") {
					hash = 2*hash + branch
					e.blocks = append(e.blocks, hash)
				}
				x.start(e)
				if m := x.match(&llm.Prompt{Blocks: e.blocks}); m.cached != len(e.blocks) {
					t.Fatalf("%d of the %d blocks of a call in flight are cached", m.cached, len(e.blocks))
				}
				running = append(running, e)
			},
			"end": func(t *rapid.T) {
				if len(running) == 0 {
					t.Skip("no call is in flight")
				}
				i := rapid.IntRange(0, len(running)-1).Draw(t, "call")
				e := running[i]
				running = append(running[:i], running[i+1:]...)
				x.end(e, rapid.IntRange(0, len(e.blocks)).Draw(t, "computed"), epoch)
			},
			"resize": func(t *rapid.T) {
				x.size = rapid.IntRange(0, 12).Draw(t, "blocks") * llm.BlockTokens
				x.trim()
			},
			"": func(t *rapid.T) { checkIndex(t, &x) },
		})
	})
}

func TestMemoryIsBounded(t *testing.T) {
	f := newFleet(1)
	for conversation := range 3 * maxEntries {
		c := chat(conversation, 1+conversation%2*40_000, 1)
		c.Model = string(rune('a' + conversation%1000/999*conversation%50))
		f.serve(c, 0)
	}
	b := f.candidates[0].Backend
	if m := b.models["a"]; len(b.models) > maxModels || len(m.owners) > maxBlocks || m.hashes > maxBlocks || m.idle.Len() > maxEntries {
		t.Errorf("%d models, and %d blocks in %d entries", len(b.models), len(m.owners), m.idle.Len())
	}
}
