package client

import (
	"context"
	"net/http"
	"strconv"
	"time"
)

// Timeline is a page of what one user has done in the whole fleet.
type Timeline struct {
	UserID string `json:"user_id"`
	// Entries has the newest first. Each has a Job at its acceptance, or a Session at its latest message.
	Entries []struct {
		At      int64    `json:"at"`
		Job     *Job     `json:"job,omitzero"`
		Session *Session `json:"session,omitzero"`
	} `json:"entries"`
	// Usage covers the seven days in UTC up to the page's start.
	Usage []UsageRow `json:"usage"`
	// Routes has the user's limits and unfinished calls now.
	Routes []struct {
		Route       string `json:"route"`
		Waiting     int    `json:"waiting"`
		Running     int    `json:"running"`
		WaitReason  string `json:"wait_reason,omitzero"`
		TokensToday int64  `json:"tokens_today"`
		Limits      struct {
			MaxConcurrent int     `json:"max_concurrent,omitzero"`
			TPM           float64 `json:"tpm,omitzero"`
			TokensPerDay  int64   `json:"tokens_per_day,omitzero"`
		} `json:"limits"`
	} `json:"routes"`
	NextCursor string `json:"next_cursor,omitzero"`
	// Missing has a sentence for each node, region or list that the page lacks.
	Missing []string `json:"missing"`
}

func (t *Timeline) valid() bool { return t.UserID != "" }

// Timeline returns a user's latest entries before a time, with at most limit jobs. A zero time means now.
func (c *Client) Timeline(ctx context.Context, userID string, before time.Time, limit int) (Timeline, error) {
	query := queryOf(map[string]string{"user_id": userID, "limit": strconv.Itoa(limit)})
	if !before.IsZero() {
		query.Set("before", strconv.FormatInt(before.UnixMilli(), 10))
	}
	return fetch[Timeline](ctx, c, request{method: http.MethodGet, path: "/users/timeline", query: query})
}
