package client

import (
	"context"
	"net/http"
	"net/url"
)

// Reloaded is the result of Client.Reload.
type Reloaded struct {
	Node string `json:"node"`
	// Sources lists what the node has read: certificate, authorities, tokens, peer_secret and config, which is the YAML file.
	Sources  []string `json:"sources"`
	Warnings []string `json:"warnings,omitempty"`
}

func (r *Reloaded) valid() bool { return len(r.Sources) > 0 }

// Reload makes the node, and no other node of its cluster, read its YAML file, its TLS files and its token files again. The
// error is of kind fault.Mismatch if the node has no file, or one is invalid or leaves a working route without a working backend.
func (c *Client) Reload(ctx context.Context) (Reloaded, error) {
	return fetch[Reloaded](ctx, c, request{method: http.MethodPost, path: "/reload"})
}

// ForceReload is Reload without the check of the backends.
func (c *Client) ForceReload(ctx context.Context) (Reloaded, error) {
	return fetch[Reloaded](ctx, c, request{method: http.MethodPost, path: "/reload", query: url.Values{"force": {"true"}}})
}

// FleetReload is the result of Client.ReloadFleet.
type FleetReload struct {
	Nodes []NodeReload `json:"nodes"` // sorted by region and node
}

func (r *FleetReload) valid() bool { return len(r.Nodes) > 0 }

// NodeReload is the outcome of a reload on one node.
type NodeReload struct {
	Region string `json:"region,omitempty"`
	// Node is empty if the entry stands for nodes that were not reached and whose IDs are unknown.
	Node string `json:"node,omitempty"`
	// Sources and Warnings are as in Reloaded.
	Sources  []string `json:"sources,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// Error is set unless the node has confirmed that it accepts all its files.
	Error string `json:"error,omitempty"`
}

// ReloadFleet makes every node of every region read its own files again. The caller must check the Error of each node.
func (c *Client) ReloadFleet(ctx context.Context) (FleetReload, error) {
	return fetch[FleetReload](ctx, c, request{method: http.MethodPost, path: "/fleet/reload"})
}

// ForceReloadFleet is ReloadFleet without the check of the backends.
func (c *Client) ForceReloadFleet(ctx context.Context) (FleetReload, error) {
	return fetch[FleetReload](ctx, c, request{method: http.MethodPost, path: "/fleet/reload", query: url.Values{"force": {"true"}}})
}
