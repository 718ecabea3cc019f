package transcript

import "context"

// Deleter is an optional interface of a Store that lets an operator delete transcripts.
type Deleter interface {
	Catalog
	// Delete removes a transcript, if there is one, as its expiry would. It works while the store is full.
	Delete(ctx context.Context, key Key) error
}
