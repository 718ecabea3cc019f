package client

import (
	"context"
	"net/http"
)

// Reloaded is the result of Client.Reload.
type Reloaded struct {
	Node string `json:"node"`
	// Sources lists what the node has read: certificate, tokens and config, which is the YAML file.
	Sources  []string `json:"sources"`
	Warnings []string `json:"warnings,omitempty"`
}

func (r *Reloaded) valid() bool { return len(r.Sources) > 0 }

// Reload makes the node, and no other node of its cluster, read its YAML file, its TLS certificate and its token files again. The
// error is of kind fault.Mismatch if a file is invalid or the node has none.
func (c *Client) Reload(ctx context.Context) (Reloaded, error) {
	return fetch[Reloaded](ctx, c, request{method: http.MethodPost, path: "/reload"})
}
