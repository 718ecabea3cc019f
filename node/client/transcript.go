package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// TranscriptQuery selects the transcript of a WebSocket session. Either SessionID or Key is required.
type TranscriptQuery struct {
	SessionID string
	// Key is the hexadecimal SHA-256 of the session ID, as GET /websocket/sessions lists it.
	Key string
	// UserID, Route and Host complete SessionID as in a SessionName.
	UserID, Route, Host string
	// Scope limits where the transcript is looked for. Empty means the fleet.
	Scope string
	// After is the cursor to continue from; empty for the start.
	After string
}

// Transcript returns a transcript as JSON lines, which the caller must close. The transcript was cut unless the last line
// has the kind "end". Transcript needs an admin token.
func (c *Client) Transcript(ctx context.Context, t TranscriptQuery) (io.ReadCloser, error) {
	q := t.request(http.MethodGet)
	resp, err := c.send(ctx, q)
	switch {
	case err != nil:
		return nil, err
	case resp.StatusCode != http.StatusOK:
		err = c.responseError(q, resp)
	case resp.Header.Get("Content-Type") != "application/x-ndjson":
		err = fmt.Errorf("%s: %w", q, ErrForeign)
	default:
		return resp.Body, nil
	}
	return nil, errors.Join(err, resp.Body.Close())
}

// DeleteTranscript deletes a transcript. t.After must be empty. DeleteTranscript needs an admin token.
func (c *Client) DeleteTranscript(ctx context.Context, t TranscriptQuery) error {
	_, err := fetch[struct{}](ctx, c, t.request(http.MethodDelete))
	return err
}

func (t TranscriptQuery) request(method string) request {
	query := queryOf(map[string]string{
		"session_id": t.SessionID, "user_id": t.UserID, "route": t.Route, "host": t.Host,
		"key": t.Key, "scope": t.Scope, "after": t.After,
	})
	return request{method: method, path: "/websocket/transcript", query: query}
}
