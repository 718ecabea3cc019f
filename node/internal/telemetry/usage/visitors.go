package usage

import (
	"net/netip"
	"strings"
)

// Visitors stands for all users of a route who are known only by their address. A public site has too many of them for a row each.
const Visitors = "(visitors)"

// isAddress reports whether a user ID has the form that package forwarded gives to a visitor.
func isAddress(user string) bool {
	address, found := strings.CutPrefix(user, "ip-")
	if !found {
		return false
	}
	_, err := netip.ParseAddr(address)
	return err == nil
}

// PlainKey returns the key of a call that runs no model.
func (l *Ledger) PlainKey(key Key) Key {
	if isAddress(key.User) && !l.HasLimit(key, false) {
		key.User = Visitors
	}
	return key
}

// withoutAddress returns the key of a row, or that of Visitors if it is a visitor's row of v0.10.0 or earlier. Those releases wrote
// Other for a missing model once the table had maxModelRows.
func withoutAddress(r *row) Key {
	if (r.Key.Model == "" || r.Key.Model == Other) && r.Counts.Tokens() == 0 && isAddress(r.Key.User) {
		return Key{User: Visitors, Route: r.Key.Route}
	}
	return r.Key
}
