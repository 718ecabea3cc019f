// Package inbound estimates how fast the node can accept jobs, and advertises a share of that rate to each client. It handles no
// requests and rejects nothing: package api serves them, and package admit rejects jobs when resources run short.
//
// This package is the node's own machinery. node/README.md lists the packages to import.
//
// A Controller raises the rate while the node keeps up, and cuts it when insert latency rises or the backlog keeps growing. As
// in TCP congestion control, the rate rises quickly up to a threshold set by the last congestion, and slowly above it. The
// Controller has no clock or goroutine. A Meter feeds it the measurements of a running node once a second.
package inbound
