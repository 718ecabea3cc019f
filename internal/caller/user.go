// Package caller carries in a context what the lower layers need to know about a request, such as its user.
package caller

import (
	"context"
)

type userKey struct{}

// User returns the user whose token a request has presented, or "" if the request is not confined to one user.
func User(ctx context.Context) string {
	user, _ := ctx.Value(userKey{}).(string)
	return user
}

// WithUser returns a context for which User returns user.
func WithUser(ctx context.Context, user string) context.Context {
	return context.WithValue(ctx, userKey{}, user)
}

type adminKey struct{}

// IsAdmin reports whether a request has presented an admin token to this node.
func IsAdmin(ctx context.Context) bool { return ctx.Value(adminKey{}) != nil }

// AsAdmin returns a context for which IsAdmin reports true.
func AsAdmin(ctx context.Context) context.Context { return context.WithValue(ctx, adminKey{}, true) }
