// Package inbound estimates how fast the node can accept jobs, and advertises a share of that rate to each client. It handles no
// requests and rejects nothing: package api serves them, and package admit rejects jobs when resources run short.
//
// A Controller raises the rate while the node keeps up, and cuts it when insert latency rises. A growing
// backlog cuts it only if the node is running out of room: holding a backlog is the node's job, and one paced target
// must not slow the clients of all others. As in TCP congestion control, the rate rises quickly up to a threshold set
// by the last congestion, and slowly above it.
//
// The Controller has no clock or goroutine. A Meter feeds it the measurements of a running node once a second.
package inbound
