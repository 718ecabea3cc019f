package client

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

// SessionName names a WebSocket session. Only ID is required.
type SessionName struct {
	// ID is the session_id at /websocket, or the name that a site's page uses.
	ID string
	// UserID selects the session of a user. A user token implies its own.
	UserID string
	// Route selects the session of a site, and Host its host if the route serves several.
	Route string
	Host  string
}

func (n SessionName) params() url.Values {
	return queryOf(map[string]string{"session_id": n.ID, "user_id": n.UserID, "route": n.Route, "host": n.Host})
}

// WebhookURL returns the Submission.WebhookURL that delivers a job's outcome to the session.
func (n SessionName) WebhookURL() string {
	query := n.params()
	query.Del("session_id")
	return (&url.URL{Scheme: "session", Opaque: url.PathEscape(n.ID), RawQuery: query.Encode()}).String()
}

// Appended is the receipt of Append.
type Appended struct {
	// StreamID is the message's cursor.
	StreamID string `json:"stream_id"`
	// Duplicate means that the session already had a message with this ID.
	Duplicate bool `json:"duplicate,omitzero"`
}

func (a *Appended) valid() bool { return a.StreamID != "" }

// Append records a message in a session, which it starts if need be. Clients get it as the event "append:" and
// messageID. It is safe to repeat after any error, because the ID prevents a second message.
func (c *Client) Append(ctx context.Context, to SessionName, messageID string, payload json.RawMessage) (Appended, error) {
	if !json.Valid(payload) {
		return Appended{}, fault.New(fault.Invalid, "payload must be one JSON value, got %.64q", payload)
	}
	body := map[string]any{"message_id": messageID, "payload": payload}
	q := request{method: http.MethodPost, path: "/websocket/messages", query: to.params(), body: body}
	return fetch[Appended](ctx, c, q)
}

// SessionMessage has the arguments of Append, for AppendBatch.
type SessionMessage struct {
	To      SessionName
	ID      string
	Payload json.RawMessage
}

// AppendResult is the node's response for one message of AppendBatch.
type AppendResult struct {
	Appended
	// Err is the error that Append would return for the message, or nil.
	Err error
}

// AppendBatch records up to 1,000 messages for any sessions in one request, and returns a result for each, in the same
// order. It is safe to repeat after any error.
//
// If the node rejects a message for now, it also rejects the later ones of that session. Resend them before the next batch.
func (c *Client) AppendBatch(ctx context.Context, messages []SessionMessage) ([]AppendResult, error) {
	type listed struct {
		SessionID string          `json:"session_id"`
		UserID    string          `json:"user_id,omitzero"`
		Route     string          `json:"route,omitzero"`
		Host      string          `json:"host,omitzero"`
		MessageID string          `json:"message_id"`
		Payload   json.RawMessage `json:"payload"`
	}
	list := make([]listed, len(messages))
	for i, m := range messages {
		if !json.Valid(m.Payload) {
			return nil, fault.New(fault.Invalid, "the payload of message %d must be one JSON value, got %.64q", i, m.Payload)
		}
		list[i] = listed{m.To.ID, m.To.UserID, m.To.Route, m.To.Host, m.ID, m.Payload}
	}
	q := request{method: http.MethodPost, path: "/websocket/messages", body: map[string][]listed{"messages": list}}
	got, err := fetch[batchResponse](ctx, c, q)
	if err != nil {
		return nil, err
	}
	if len(got.Results) != len(messages) {
		return nil, fmt.Errorf("%s: %d results for %d messages: %w", q, len(got.Results), len(messages), ErrForeign)
	}
	results := make([]AppendResult, len(messages))
	for i, r := range got.Results {
		if err := c.itemError(q, r); err != nil {
			results[i].Err = err
		} else if err := json.Unmarshal(r.Response, &results[i].Appended); err != nil {
			return nil, fmt.Errorf("%s: %w: %w", q, ErrForeign, err)
		}
	}
	return results, nil
}

// Session describes a WebSocket session that has a transcript. Its times are Unix milliseconds.
type Session struct {
	Key       string `json:"key"`
	SessionID string `json:"session_id,omitzero"`
	UserID    string `json:"user_id,omitzero"`
	Route     string `json:"route,omitzero"`
	Host      string `json:"host,omitzero"`
	Node      string `json:"node,omitzero"`
	Region    string `json:"region,omitzero"`
	Epoch     string `json:"epoch"`
	Records   uint64 `json:"records"`
	Trimmed   uint64 `json:"trimmed"`
	UpdatedAt int64  `json:"updated_at"`
	ExpiresAt int64  `json:"expires_at"`
}

// SessionQuery selects sessions. An empty Scope is the region for a list, and the fleet for a deletion.
type SessionQuery struct {
	UserID string
	// Host selects only the user's sessions at that site. A deletion needs it if a route has them at several hosts.
	Host  string
	Scope string
}

func (q SessionQuery) request(method string) request {
	query := queryOf(map[string]string{"user_id": q.UserID, "host": q.Host, "scope": q.Scope})
	return request{method: method, path: "/websocket/sessions", query: query}
}

type sessionPage struct {
	Sessions    []Session `json:"sessions"`
	NextCursor  string    `json:"next_cursor"`
	Unreachable []string  `json:"unreachable"`
}

func (p *sessionPage) valid() bool { return p.Sessions != nil }

// Sessions iterates over sessions in no useful order, and stops after an error. If a node has not responded, the
// iteration ends with a fault of kind Unavailable.
func (c *Client) Sessions(ctx context.Context, query SessionQuery) iter.Seq2[Session, error] {
	return func(yield func(Session, error) bool) {
		q := query.request(http.MethodGet)
		q.query.Set("limit", "200")
		var missing []string
		for more := true; more; {
			p, err := fetch[sessionPage](ctx, c, q)
			if err != nil {
				yield(Session{}, err)
				return
			}
			for _, s := range p.Sessions {
				if !yield(s, nil) {
					return
				}
			}
			missing = append(missing, p.Unreachable...)
			more = p.NextCursor != ""
			q.query.Set("cursor", p.NextCursor)
		}
		if slices.Sort(missing); len(missing) > 0 {
			names := strings.Join(slices.Compact(missing), ", ")
			yield(Session{}, fault.New(fault.Unavailable, "the list lacks the sessions of %s", names))
		}
	}
}

// SessionDeletion is the outcome of DeleteSessions, with what it could not cover.
type SessionDeletion struct {
	Deleted int `json:"deleted"`
	// Unattributed counts the sessions whose user is unknown. They remain, and some may be this user's.
	Unattributed int `json:"unattributed,omitzero"`
	// PendingJobs counts the user's unfinished jobs that will still write to a session.
	PendingJobs int `json:"pending_jobs,omitzero"`
	// OtherRegions names the regions outside the scope.
	OtherRegions []string `json:"other_regions,omitzero"`
}

// DeleteSessions deletes the transcripts of all sessions of q.UserID, which is required. It needs an admin token.
// After a fault of kind Unavailable, some may remain.
func (c *Client) DeleteSessions(ctx context.Context, q SessionQuery) (SessionDeletion, error) {
	return fetch[SessionDeletion](ctx, c, q.request(http.MethodDelete))
}
