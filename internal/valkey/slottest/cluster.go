// Package slottest runs a Valkey Cluster of two shards, in which a test moves a slot step by step.
package slottest

import (
	"errors"
	"strconv"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

// Cluster is a Valkey Cluster. Source starts with all slots, and Target with none.
type Cluster struct {
	Source, Target *valkeytest.Server
	t              testing.TB
}

// Start runs a cluster until the test ends.
func Start(t testing.TB) *Cluster {
	t.Helper()
	bus := strconv.Itoa(valkeytest.FreePort(t))
	c := &Cluster{t: t, Target: valkeytest.Start(t, "--cluster-enabled", "yes", "--cluster-port", bus), Source: valkeytest.StartCluster(t)}
	c.Source.Do("CLUSTER", "MEET", "127.0.0.1", strconv.Itoa(c.Target.Port()), bus)
	valkeytest.Until(t, func() error {
		if !strings.Contains(c.text(c.Target, "CLUSTER", "INFO"), "cluster_state:ok") ||
			!strings.Contains(c.text(c.Source, "CLUSTER", "NODES"), c.id(c.Target)) {
			return errors.New("the shards have not met")
		}
		return nil
	})
	return c
}

// BeginMove starts to move the slot of key to Target, and moves half of its keys. It returns the function that completes the move,
// which fails the test if a key exists on both shards.
func (c *Cluster) BeginMove(key string) (finish func()) {
	c.t.Helper()
	n, _ := c.Source.Do("CLUSTER", "KEYSLOT", key).AsInt64()
	slot := strconv.FormatInt(n, 10)
	c.Target.Do("CLUSTER", "SETSLOT", slot, "IMPORTING", c.id(c.Source))
	c.Source.Do("CLUSTER", "SETSLOT", slot, "MIGRATING", c.id(c.Target))
	keys := c.keysLeft(slot)
	c.migrate(keys[:len(keys)/2])
	return func() {
		c.t.Helper()
		for keys := c.keysLeft(slot); len(keys) > 0; keys = c.keysLeft(slot) {
			c.migrate(keys)
		}
		c.Target.Do("CLUSTER", "SETSLOT", slot, "NODE", c.id(c.Target))
		c.Source.Do("CLUSTER", "SETSLOT", slot, "NODE", c.id(c.Target))
	}
}

// AwaitRejection waits until a shard has rejected a command with TRYAGAIN.
func (c *Cluster) AwaitRejection() {
	c.t.Helper()
	valkeytest.Until(c.t, func() error {
		if !strings.Contains(c.text(c.Source, "INFO", "errorstats")+c.text(c.Target, "INFO", "errorstats"), "TRYAGAIN") {
			return errors.New("no command was rejected")
		}
		return nil
	})
}

func (c *Cluster) keysLeft(slot string) []string {
	keys, _ := c.Source.Do("CLUSTER", "GETKEYSINSLOT", slot, "100000").AsStrSlice()
	return keys
}

func (c *Cluster) migrate(keys []string) {
	c.t.Helper()
	if len(keys) > 0 {
		c.Source.Do(append([]string{"MIGRATE", "127.0.0.1", strconv.Itoa(c.Target.Port()), "", "0", "30000", "KEYS"}, keys...)...)
	}
}

func (c *Cluster) id(s *valkeytest.Server) string { return c.text(s, "CLUSTER", "MYID") }

func (c *Cluster) text(s *valkeytest.Server, command ...string) string {
	text, _ := s.Do(command...).ToString()
	return text
}
