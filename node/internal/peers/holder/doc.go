// Package holder keeps a node's second copies on another member of its cluster, its holder. The node is that member's ward.
package holder
