package store

import "context"

// Pair is a key and its value. Both are opaque to the store.
type Pair struct{ Key, Value []byte }

// KeyValues is an optional interface of a Store for data that outlasts jobs: usage, and the owners of a provider's objects. Without
// it, a node keeps them only in memory and at its peers. A store that implements it also writes Finish.Pairs.
type KeyValues interface {
	// WritePairs sets pairs atomically, and deletes those whose value is nil. The write survives a process crash.
	// The keys must be distinct.
	WritePairs(ctx context.Context, pairs []Pair) error
	// ReadPairs returns the first limit pairs with from <= key < to, in order and from one consistent view. from is not empty.
	ReadPairs(ctx context.Context, from, to []byte, limit int) ([]Pair, error)
}
