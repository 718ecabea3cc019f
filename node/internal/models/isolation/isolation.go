// Package isolation enforces isolate_users: a user may run models and use the objects that the user has created, and nothing else.
// Without that setting, a route with API keys is lenient: a user may also name the objects that have no owner. See
// docs/operate/security.md.
//
// Admit checks a call before it becomes a job, and marks it. Wrap makes the attempts of a marked call: it records the
// owners of new objects, filters lists and checks the messages of a WebSocket. A job's stored response is therefore filtered too.
//
// A lenient route recognizes a model API by a known provider's host, by settings such as models, by its list of models, or by a
// path such as /v1/files. Another API with such paths keeps its lists, unless they have a provider's form, and api: http exempts it
// from all checks. On such a route, a file that a model has written has no owner. A body that cannot be read gets 400. Another
// user's object fails only its own line of a batch, but closes a WebSocket. A Gemini batch must have its requests in its body,
// because the node cannot check what a file refers to.
//
// The owner of a response is kept for 31 days, and that of a file until it is deleted. Regions do not share those records.
package isolation

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/internal/provider/objects"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation/mark"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation/owners"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// ForbiddenError is the error for an operation that requires an admin token. It wraps a fault of the kind Invalid.
type ForbiddenError struct{ Detail string }

func (e *ForbiddenError) Error() string { return e.Detail }

// Unwrap returns the fault.
func (e *ForbiddenError) Unwrap() error { return fault.New(fault.Invalid, "%s", e.Detail) }

// Guard checks and sends calls. It is safe for concurrent use once its fields are set.
type Guard struct {
	Owners *owners.Table
	// Peers is nil without a cluster or replication.
	Peers *owners.Syncer
	// Scopes returns the pool, or else the name, of each route with API keys. It may be nil.
	Scopes func() []string
}

// Admit checks and marks a call to a route that isolates its users. base is the route's URL, if it has one. The error
// is or wraps a fault.
func (g *Guard) Admit(
	ctx context.Context, q *job.Request, base string, lenient bool, decoding *contentcoding.Limiter,
) error {
	path, _, _ := strings.Cut(strings.TrimPrefix(q.URL, base), "?")
	if access, _ := mark.Of(q); access != "" && access != mark.User {
		mark.Set(q, access, path)
		return nil
	}
	op := objects.OperationOf(q.Method, path)
	if op.Action == objects.Manage {
		return &ForbiddenError{fmt.Sprintf("%.16s %.200s requires an admin token, because the route %s lets a user "+
			"only run models and use the user's own objects; see isolate_users", q.Method, path, q.Route)}
	}
	request, err := read(op, q, decoding)
	if err != nil {
		return fault.New(fault.Invalid, "the route %s isolates its users (isolate_users), so %.300v", q.Route, err)
	}
	if err := g.callerOf(q, lenient).check(ctx, request.Refs); err != nil {
		return err
	}
	mark.Set(q, checkedAccess(lenient, request.Stores), path)
	// Compression would hide the messages of a WebSocket.
	q.Headers = slices.DeleteFunc(q.Headers, func(h job.Header) bool { return h.Name == "Sec-Websocket-Extensions" })
	return nil
}

func checkedAccess(lenient, stores bool) mark.Access {
	switch {
	case lenient && stores:
		return mark.Lenient
	case lenient:
		return mark.LenientUnstored
	case stores:
		return mark.Checked
	}
	return mark.CheckedUnstored
}

// read returns what a request says about objects. It fails if the provider might read the request differently.
func read(op objects.Operation, q *job.Request, decoding *contentcoding.Limiter) (*objects.Request, error) {
	for i, h := range q.Headers {
		switch h.Name {
		case "X-Http-Method-Override", "X-Http-Method", "X-Method-Override", "X-Original-Url", "X-Rewrite-Url":
			return nil, fmt.Errorf("the header %s must be absent, got %.64q", h.Name, h.Value)
		case "Content-Type", "Content-Encoding":
			if i > 0 && q.Headers[i-1].Name == h.Name {
				return nil, fmt.Errorf("the header %s must occur once, got also %.64q", h.Name, h.Value)
			}
		}
	}
	encoding, _ := q.Header("Content-Encoding")
	content, whole, release := decoding.WholeContent(q.Body, encoding)
	defer release()
	if !whole {
		return nil, fmt.Errorf("the body must be valid for its Content-Encoding %.32q and fit in memory; send it uncompressed", encoding)
	}
	contentType, _ := q.Header("Content-Type")
	_, query, _ := strings.Cut(q.URL, "?")
	return objects.Read(op, query, contentType, content)
}

// caller is a user of one provider.
type caller struct {
	*Guard
	user owners.Key
	// scope keeps the IDs of different providers apart. Routes with one pool share it.
	scope string
	// lenient allows the objects that have no owner, such as those from before the route isolated its users.
	lenient bool
}

func (g *Guard) callerOf(q *job.Request, lenient bool) caller {
	return caller{g, owners.KeyOf(q.UserID), cmp.Or(q.PoolID, q.Route), lenient}
}

func (c caller) keyOf(ref objects.Ref) owners.Key { return owners.KeyOf(c.scope, ref.Kind, ref.ID) }

// lookUp returns the records of some objects. It asks the peers only for those whose value in refs is true.
func (c caller) lookUp(ctx context.Context, refs map[objects.Ref]bool) (owners.Records, error) {
	var all, missing []owners.Key
	for ref, needed := range refs {
		k := c.keyOf(ref)
		if all = append(all, k); needed {
			missing = append(missing, k)
		}
	}
	found, err := c.Owners.Get(ctx, all...)
	if err != nil {
		return nil, fault.Wrap(fault.Unavailable, err, "the owners of objects cannot be read now")
	}
	missing = slices.DeleteFunc(missing, func(k owners.Key) bool { return found[k] != owners.Record{} })
	if len(missing) > 0 && c.Peers != nil {
		maps.Copy(found, c.Peers.Ask(ctx, missing))
	}
	return found, nil
}

// check returns a fault unless the user may name the objects. Another user's object looks like one that does not exist.
func (c caller) check(ctx context.Context, refs map[objects.Ref]bool) error {
	found, err := c.lookUp(ctx, refs)
	if err != nil {
		return err
	}
	for ref, needed := range refs {
		r, known := found[c.keyOf(ref)]
		atProvider := known && !r.Unstored
		harmless := !atProvider && !needed
		if r.User == c.user || harmless || c.lenient && !known && !c.ownedElsewhere(ctx, ref) {
			continue
		}
		if !c.alsoGot(ctx, ref) {
			return fault.New(fault.NotFound, "%.128q is not an object of this user; with isolate_users, any other requires an admin token", ref.ID)
		}
	}
	return nil
}

// ownedElsewhere reports whether another user has created an object through another route, which may lead to the same account.
func (c caller) ownedElsewhere(ctx context.Context, ref objects.Ref) bool {
	if c.Scopes == nil {
		return false
	}
	return slices.ContainsFunc(c.Scopes(), func(scope string) bool {
		if scope == c.scope {
			return false
		}
		other := c
		other.scope = scope
		found, err := other.lookUp(ctx, map[objects.Ref]bool{ref: true})
		r, known := found[other.keyOf(ref)]
		return err != nil || known && r.User != c.user
	})
}

// ownCopy returns the Ref under which the user has an item whose ID another user got first. Ollama draws IDs from a million numbers.
func (c caller) ownCopy(item objects.Ref) objects.Ref {
	return objects.Ref{Kind: item.Kind + "/" + string(c.user[:]), ID: item.ID}
}

// alsoGot reports whether the user has an ownCopy of an item.
func (c caller) alsoGot(ctx context.Context, ref objects.Ref) bool {
	if ref.Kind != objects.Items {
		return false
	}
	found, _ := c.lookUp(ctx, map[objects.Ref]bool{c.ownCopy(ref): true}) // an error denies access
	return len(found) > 0
}
