package issuers

import (
	"cmp"
	"slices"
	"strconv"
	"time"
)

// Backend is what the choice needs to know about a backend.
type Backend struct {
	Account    Account
	Server     bool // an inference server, whose reasoning is plain text that any other server accepts
	IgnoresIDs bool // it would respond without the previous response that a call names
	Remote     bool // another region
	Down       bool
	SpillAfter time.Duration
}

// Member is a backend in the caller's own type.
type Member interface{ Describe() Backend }

// Ignores reports whether a backend would run a model call without the stored object that the call names.
func (b Backend) Ignores(k Key) bool {
	return k.Kind() == Object && b.IgnoresIDs || k.Kind() == HostedObject && b.Server
}

// filterOrAll returns the members that pass a test, or all of them if none does.
func filterOrAll[M Member](members []M, test func(Backend) bool) []M {
	if passed := filter(members, test); len(passed) > 0 {
		return passed
	}
	return members
}

func filter[M Member](members []M, test func(Backend) bool) []M {
	return slices.DeleteFunc(slices.Clone(members), func(m M) bool { return !test(m.Describe()) })
}

func isUp(b Backend) bool { return !b.Down }

// Choose returns those of a call's candidates that it should go to next. It is for every Key but that of a stored object with a known
// issuer. modelCall is set if the call names a model.
func Choose[M Member](t *Table, k Key, candidates []M, modelCall bool) []M {
	switch {
	case k == 0 || len(candidates) < 2:
		return candidates
	case k.Kind() == Home:
		return chooseHome(t, k, candidates)
	case k.Kind() == Content:
		return chooseForContent(t, k, candidates)
	case modelCall: // any backend refuses an unknown ID in a path
		candidates = filterOrAll(candidates, func(b Backend) bool { return !b.Ignores(k) })
	}
	return filterOrAll(candidates, func(b Backend) bool { return !t.HasRefused(k, b.Account) })
}

// chooseForContent returns the content's issuer while that is up. Otherwise providers come first, because they check the content,
// and a server might take it for plain text.
func chooseForContent[M Member](t *Table, k Key, candidates []M) []M {
	issuer := t.Issuer(k)
	holders := filter(candidates, func(b Backend) bool { return b.Account == issuer })
	switch {
	case len(holders) == 0:
	case holders[0].Describe().Server:
		holders = filter(candidates, func(b Backend) bool { return b.Server })
	default:
		candidates = filter(candidates, func(b Backend) bool { return !b.Server })
	}
	if slices.ContainsFunc(holders, func(m M) bool { return isUp(m.Describe()) }) {
		return holders
	}
	candidates = filterOrAll(candidates, func(b Backend) bool { return !t.HasRefused(k, b.Account) })
	return filterOrAll(candidates, func(b Backend) bool { return isUp(b) && !b.Server && !b.Remote })
}

// chooseHome returns the account that has a user's uploads. For a new user it uses rendezvous hashing among the cheapest accounts,
// which gives the same result on every node and after a restart.
func chooseHome[M Member](t *Table, k Key, candidates []M) []M {
	candidates = filterOrAll(candidates, isUp)
	candidates = filterOrAll(candidates, func(b Backend) bool { return b.Account == t.Issuer(k) })
	candidates = filterOrAll(candidates, func(b Backend) bool { return !b.Remote })
	score := func(b Backend) uint64 { return hash(strconv.FormatUint(uint64(k)^uint64(b.Account), 16)) }
	home := slices.MinFunc(candidates, func(m, n M) int {
		a, b := m.Describe(), n.Describe()
		return cmp.Or(cmp.Compare(a.SpillAfter, b.SpillAfter), cmp.Compare(score(a), score(b)))
	}).Describe().Account
	return filter(candidates, func(b Backend) bool { return b.Account == home })
}
