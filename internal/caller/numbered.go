package caller

import "context"

type numberedKey struct{}

// OnNumbered returns a context under which Numbered calls f.
func OnNumbered(ctx context.Context, f func()) context.Context {
	return context.WithValue(ctx, numberedKey{}, f)
}

// Numbered reports that a store has fixed the order of the job that is inserted under ctx, before the job's sync. The
// next job of a bulk request can then be inserted, and share that sync.
func Numbered(ctx context.Context) {
	if f, ok := ctx.Value(numberedKey{}).(func()); ok {
		f()
	}
}
