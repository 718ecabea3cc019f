// Package nodetest runs complete nodes in memory and in virtual time, together with their disks, network, targets, webhook
// receivers and clients.
//
// Run creates a Fleet inside a testing/synctest bubble. A node in a Fleet runs the real code from its listener to its store. Only
// the file system and the network are simulated. A test can stop a node, kill it as if by kill -9 or a power failure, and restart
// it on the surviving data. Servers send scripted replies, including invalid ones, and record each request with its time. At the
// end of a test every node must be idle, every gauge must be zero, and no goroutine may remain.
//
// Package storetest, not this package, injects faults at the store interface. Only HTTP/1.1 without TLS is supported.
package nodetest
