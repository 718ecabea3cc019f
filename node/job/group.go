package job

import (
	"cmp"
	"encoding/json/jsontext"
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

// GroupHash identifies a group of one user.
type GroupHash [16]byte

// HashGroup returns the hash of a user's group.
func HashGroup(user, name string) GroupHash { return GroupHash(tenant(user, name)) }

// NamesGroup reports whether the request is a member of a group, or runs after one.
func (r *Request) NamesGroup() bool { return r.Group != "" || r.After != "" }

// TakesResults reports whether the results of the group After are the request's body.
func (r *Request) TakesResults() bool {
	return r.After != "" && r.Method == http.MethodPost && len(r.Body) == 0
}

// GroupCounts counts the members of a group.
type GroupCounts struct {
	Total     int `json:"total"`
	Queued    int `json:"queued"`
	Completed int `json:"completed"`
	Failed    int `json:"failed"`
}

// KnownMembers is what a node has seen of a group. It shows whether a region that does not respond has members.
type KnownMembers struct {
	Total   int      `cbor:"1,keyasint,omitempty"`
	Regions []string `cbor:"2,keyasint,omitempty"`
}

// CheckGroupName returns a fault of kind Invalid unless name is empty or a valid name of a group. field names its
// source.
func CheckGroupName(field, name string) error {
	if name == "." || name == ".." { // a client would remove it from the path of /groups/{name}
		return fault.New(fault.Invalid, `%s must not be "." or "..", got %q`, field, name)
	}
	return CheckOrderKey(field, name)
}

// checkGroups applies the rules for group and after.
func (f *fields) checkGroups() error {
	switch {
	case f.group == "" && f.after == "":
		return nil
	case f.group == f.after:
		return fault.New(fault.Invalid,
			"group and after must differ, because the job would wait for itself, got %.64q for both", f.group)
	case f.after != "" && f.orderKey != "":
		return fault.New(fault.Invalid, "after and order_key exclude each other: give one of them")
	case f.scope == "shared":
		return fault.New(fault.Invalid,
			`group and after exclude idempotency_scope "shared", because a shared job may be another user's`)
	}
	return cmp.Or(CheckGroupName("group", f.group), CheckGroupName("after", f.after))
}

// GroupsOf returns the user_id and the group of a request that may be invalid. Each is empty if it is absent
// or unreadable.
func GroupsOf(body []byte) (user, group string) {
	var f fields
	_ = eachMember(body, func(name string, v jsontext.Value) error { // the members before an error count
		_ = f.set(name, v)
		return nil
	})
	return f.userID, f.group
}

// appendGroups adds the request's groups to the input of a hash. A job without any has the hash that v0.13.0 gives it.
func (r *Request) appendGroups(b []byte) []byte {
	if !r.NamesGroup() {
		return b
	}
	return appendLengthPrefixed(b, r.Group, r.After)
}
