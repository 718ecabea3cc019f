// Package clustertest provides helpers for cluster tests. [Conform] is the conformance suite for cluster.View. [Fleet] is an
// in-memory cluster whose members a test can add, drain, hide and kill.
package clustertest
