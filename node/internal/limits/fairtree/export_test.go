package fairtree

import "fmt"

// Check returns an error if the heaps or the counts of a Tree do not match its calls.
func (t *Tree[T]) Check() error {
	calls := 0
	for _, chain := range t.chains {
		if chain.Len() == 0 {
			return fmt.Errorf("one of %d chains is empty", len(t.chains))
		}
		if chain.Front().Value.(*Call[T]).Unsafe {
			calls += chain.Len() - 1
		}
	}
	for i := range t.groups {
		g, flows := &t.groups[i], map[*account[T]]int{}
		for _, q := range g.kinds {
			for at, f := range q.flows {
				if f.index != at || f.account.group != i || f.calls.Len() == 0 || q.Less(at, (at-1)/2) {
					return fmt.Errorf("flow %d of group %d is misplaced", at, i)
				}
				flows[f.account]++
				calls += f.calls.Len()
			}
		}
		for a, n := range flows {
			if len(a.flows) > 2*maxIdleFlows+n {
				return fmt.Errorf("an account keeps %d flows", len(a.flows))
			}
			if a.waiting != n {
				return fmt.Errorf("an account counts %d of its %d flows", a.waiting, n)
			}
		}
		if g.waiting != len(flows) {
			return fmt.Errorf("group %d counts %d of its %d accounts", i, g.waiting, len(flows))
		}
	}
	if calls != t.len {
		return fmt.Errorf("the tree counts %d of its %d calls", t.len, calls)
	}
	return nil
}
