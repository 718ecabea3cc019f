package promptcache

import "testing"

func TestTurnThatMovesMakesNoCommonPrefix(t *testing.T) {
	var p commonPrefixes
	first, second := []uint64{1, 2}, []uint64{1, 2, 3}
	p.add(first, false)
	p.add(second, true)
	p.add(second, false)
	if got := p.of(second, 3); got.blocks != 0 {
		t.Errorf("%d blocks of one conversation are common", got.blocks)
	}
}
