package client

import (
	"context"
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

// GroupCounts counts the members of a group by their status. Failed includes the cancelled ones.
type GroupCounts struct {
	Group     string `json:"group"`
	Total     int    `json:"total"`
	Queued    int    `json:"queued"`
	Completed int    `json:"completed"`
	Failed    int    `json:"failed"`
	// Skipped names the nodes and regions that do not respond, and are not known to have members.
	Skipped []string `json:"skipped,omitempty"`
}

func (g *GroupCounts) valid() bool { return g.Group != "" }

// GroupCancellation is the result of CancelGroup.
type GroupCancellation struct {
	Group string `json:"group"`
	// Cancelled counts the members and the later jobs that this request has ended, on the nodes that have responded.
	Cancelled int `json:"cancelled"`
	// Skipped names the nodes and regions that may still run jobs of the group, until they get its cancellation.
	Skipped []string `json:"skipped,omitempty"`
}

func (g *GroupCancellation) valid() bool { return g.Group != "" }

// Group counts the members of a user's group in the whole fleet. An unknown group has none. The error is a fault of
// kind Unavailable while a node that may have members is absent. With a user token, userID may be empty.
func (c *Client) Group(ctx context.Context, userID, name string) (GroupCounts, error) {
	return fetchGroup[GroupCounts](ctx, c, http.MethodGet, userID, name, "")
}

// CancelGroup cancels the jobs after a user's group, through all later stages, and then its members. For an hour, the
// fleet also cancels each new job that names the group. It is safe to repeat. With a user token, userID may be empty.
func (c *Client) CancelGroup(ctx context.Context, userID, name string) (GroupCancellation, error) {
	return fetchGroup[GroupCancellation](ctx, c, http.MethodPost, userID, name, "/cancel")
}

func fetchGroup[T any](ctx context.Context, c *Client, method, userID, name, suffix string) (T, error) {
	if name == "" {
		var none T
		return none, fault.New(fault.Invalid, "the group's name must not be empty")
	}
	query := queryOf(map[string]string{"user_id": userID})
	return fetch[T](ctx, c, request{method: method, path: "/groups/" + pathSegment(name) + suffix, query: query})
}
