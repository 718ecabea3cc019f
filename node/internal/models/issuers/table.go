package issuers

import "slices"

// keysPerGeneration is the least number of keys that a Table remembers. Twice as many take about 10 MB.
const keysPerGeneration = 50_000

// Table remembers the account of each Key. The zero Table is ready for use. It is not safe for concurrent use.
type Table struct{ recent, older map[Key]entry }

type entry struct {
	issuer  Account   // 0 if it is not known
	refused []Account // the others that have refused the state
	// doubtful is the first of those whose error did not say that it lacks the state.
	doubtful Account
}

func (t *Table) get(k Key) entry {
	if e, ok := t.recent[k]; ok {
		return e
	}
	return t.older[k]
}

func (t *Table) set(k Key, e entry) {
	if t.recent == nil || len(t.recent) >= keysPerGeneration {
		t.older, t.recent = t.recent, make(map[Key]entry)
	}
	t.recent[k] = e
}

// Issuer returns the account that has the state, or 0.
func (t *Table) Issuer(k Key) Account { return t.get(k).issuer }

// Found records that an account has issued or accepted the state. A user's Home does not move with the uploads of an outage.
func (t *Table) Found(k Key, a Account) {
	if home := t.Issuer(k); k.Kind() == Home && home != 0 {
		a = home
	}
	t.set(k, entry{issuer: a})
}

// Refused records that an account has refused a call with the state. certain is set if its error says that it lacks the state.
func (t *Table) Refused(k Key, a Account, certain bool) {
	e := t.get(k)
	if e.issuer == a || slices.Contains(e.refused, a) {
		return
	}
	e.refused = append(slices.Clone(e.refused), a)
	if !certain && e.doubtful == 0 {
		e.doubtful = a
	}
	t.set(k, e)
}

// HasRefused reports whether an account other than the issuer has refused the state.
func (t *Table) HasRefused(k Key, a Account) bool { return slices.Contains(t.get(k).refused, a) }

// EndSearch records that no account is left to ask. certain describes the last refusal. It reports whether the call should return to
// an account that has refused it for another reason, such as the length of its prompt, so that the client gets that error.
func (t *Table) EndSearch(k Key, certain bool) (returns bool) {
	e := t.get(k)
	returns = certain && e.issuer == 0 && e.doubtful != 0
	if returns {
		e.issuer = e.doubtful
	}
	t.set(k, entry{issuer: e.issuer}) // the object may still appear, through another node
	return returns
}

// Forget drops a Key whose account no longer has the state, or has left the pool.
func (t *Table) Forget(k Key) { t.set(k, entry{}) }
