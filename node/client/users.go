package client

import (
	"context"
	"net/http"
)

// UserDeletion is the result of DeleteUser.
type UserDeletion struct {
	UserID  string     `json:"user_id"`
	Removed UserCounts `json:"removed"`
	// SkippedNodes has the nodes and regions at which the deletion has not succeeded.
	SkippedNodes []SkippedNode `json:"skipped_nodes,omitempty"`
	// OperationID is set if the deletion is stored for absent nodes.
	OperationID string `json:"operation_id,omitempty"`
	// MayStillRun means that one of them may run the user's jobs, or that the deletion is not stored.
	MayStillRun bool `json:"may_still_run,omitzero"`
}

func (d *UserDeletion) valid() bool { return d.UserID != "" }

// UserCounts says what a deletion has removed.
type UserCounts struct {
	// Jobs includes calls and the lines of batches. CancelledJobs were unfinished.
	Jobs          int `json:"jobs"`
	CancelledJobs int `json:"cancelled_jobs"`
	// Webhooks were pending, or belonged to unfinished jobs.
	Webhooks int `json:"webhooks"`
	// IdempotencyKeys had outlasted their jobs.
	IdempotencyKeys int `json:"idempotency_keys"`
	Batches         int `json:"batches"`
	Files           int `json:"files"`
	Sessions        int `json:"sessions"`
	// UsageRows have lost the user's name. Each node counts its own copies.
	UsageRows int `json:"usage_rows"`
}

// SkippedNode is a node, or "region NAME", at which a request has not succeeded.
type SkippedNode struct {
	NodeID string `json:"node_id"`
	Error  string `json:"error"`
	// Away means that it has left its cluster, or is a silent region. Stopped means that it is known not to run.
	Away    bool `json:"away,omitzero"`
	Stopped bool `json:"stopped,omitzero"`
}

// DeleteUser cancels a user's work, and deletes the user's jobs, files, batches and sessions in the whole fleet. It is
// safe to repeat. A node that it cannot reach is no error, so check MayStillRun.
//
// host may be empty. The error is then a fault of kind Conflict if several hosts of a site have a user of that ID.
func (c *Client) DeleteUser(ctx context.Context, userID, host string) (UserDeletion, error) {
	path := "/users/" + pathSegment(userID)
	query := queryOf(map[string]string{"host": host})
	return fetch[UserDeletion](ctx, c, request{method: http.MethodDelete, path: path, query: query})
}
