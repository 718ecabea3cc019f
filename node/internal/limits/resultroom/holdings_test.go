package resultroom

import "testing"

func TestLargestHoldersAreRejectedFirst(t *testing.T) {
	const mb = 1 << 20
	for _, c := range []struct {
		name     string
		used     int64 // of 100 MB
		holdings []int64
		admitted int // how many of the last holders
	}{
		{"there is room", 89, []int64{89}, 1},
		{"the largest first", 92, []int64{80, 9, 3, 0}, 2},
		{"then the next", 98, []int64{86, 9, 3, 0}, 1},
		{"results past the limit leave the tenth", 130, []int64{128, 2, 0}, 2},
		{"small holders have used their tenth", 130, []int64{118, 6, 6, 0}, 0},
		{"only small holders", 101, []int64{5, 5, 0}, 0},
	} {
		l := level{c.used * mb, 100 * mb}
		for user := range c.holdings {
			s := &Shares{held: &holdings{users: make(map[userHash]holding)}}
			for i, size := range c.holdings {
				s.held.add(userHash(i), holding{bytes: size * mb})
			}
			s.held.sumSmall(l)
			want := user >= len(c.holdings)-c.admitted
			if got := s.claim(userHash(user), 1000, l) != overShare; got != want {
				t.Errorf("%s: the holder of %d MB is admitted: %v", c.name, c.holdings[user], got)
			}
		}
	}
}
