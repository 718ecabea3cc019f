package gather

import (
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestLoneItemWaitsForNoTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Groups[string, int]
		start := time.Now()
		for item := range 2 {
			if got := g.Join("a", item); !slices.Equal(got, []int{item}) || time.Since(start) != 0 {
				t.Errorf("got %v after %v", got, time.Since(start))
			}
		}
	})
}

func TestEachItemIsInOneGroupOfItsKey(t *testing.T) {
	const items, keys = 3000, 3
	for _, cores := range []int{1, 4} {
		before := runtime.GOMAXPROCS(cores)
		var g Groups[int, int]
		groups := make([][]int, items)
		var joining sync.WaitGroup
		for item := range items {
			joining.Go(func() { groups[item] = g.Join(item%keys, item) })
		}
		joining.Wait()
		runtime.GOMAXPROCS(before)

		groups = slices.DeleteFunc(groups, func(group []int) bool { return group == nil })
		for _, group := range groups {
			if len(group) > MaxItems || slices.ContainsFunc(group, func(item int) bool { return item%keys != group[0]%keys }) {
				t.Errorf("%d cores: group %v", cores, group)
			}
		}
		all := slices.Sorted(slices.Values(slices.Concat(groups...)))
		if len(all) != items || len(slices.Compact(all)) != items || len(g.open) != 0 {
			t.Errorf("%d cores: %d items in groups, and %d open groups", cores, len(all), len(g.open))
		}
		if cores == 1 && len(groups) > items/10 {
			t.Errorf("%d groups on a busy core", len(groups))
		}
	}
}
