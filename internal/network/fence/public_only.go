package fence

import "context"

type publicOnlyKey struct{}

// PublicOnly returns a context whose connections go only to public addresses. It exempts chosen, the URL of a server
// that the operator has configured, which may be empty.
func PublicOnly(ctx context.Context, chosen string) context.Context {
	return context.WithValue(ctx, publicOnlyKey{}, AddressOf(chosen))
}

// IsPublicOnly reports whether ctx derives from PublicOnly, and returns the exempt host:port or "".
func IsPublicOnly(ctx context.Context) (exempt string, ok bool) {
	exempt, ok = ctx.Value(publicOnlyKey{}).(string)
	return exempt, ok
}
