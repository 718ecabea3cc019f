package link

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valkey-io/valkey-go"
)

const (
	slotCount = 16384
	// layoutTTL is how long a layout is used. A failover does not change it. After slots have moved, an old one only
	// makes some calls share the circuit breaker of another shard.
	layoutTTL = time.Minute
)

// layout holds the shard of each hash slot. A shard's number is its first slot plus one.
type layout [slotCount]uint16

// shards is what a Link knows of a Valkey Cluster. The client library keeps its own map of the slots to itself.
type shards struct {
	cluster  atomic.Pointer[valkey.Client] // nil unless the Link has connected to a Valkey Cluster
	layout   atomic.Pointer[layout]        // nil until it is loaded
	loadAt   atomic.Int64                  // the Unix ms at which the next load is due
	breakers sync.Map                      // by shard
}

func (s *shards) connected(c valkey.Client) {
	if c.Mode() == valkey.ClientModeCluster {
		s.cluster.Store(&c)
	}
}

// Sharded reports whether the Link has connected to a Valkey Cluster.
func (l *Link) Sharded() bool { return l.shards.cluster.Load() != nil }

// ShardOf returns a number that is the same for all keys of one shard of a Valkey Cluster. It returns 0 for another
// kind of Valkey, and until it has loaded the cluster's layout in the background.
func (l *Link) ShardOf(key string) int {
	client := l.shards.cluster.Load()
	if client == nil {
		return 0
	}
	now, due := time.Now(), l.shards.loadAt.Load()
	if now.UnixMilli() >= due && l.shards.loadAt.CompareAndSwap(due, now.Add(l.limit).UnixMilli()) {
		l.begin(func() { l.loadLayout(*client) }, func() {})
	}
	shardOfSlot := l.shards.layout.Load()
	if shardOfSlot == nil {
		return 0
	}
	command := (*client).B().Exists().Key(key).Build()
	return int(shardOfSlot[command.Slot()])
}

// loadLayout reads the layout from any server. After an error, a later ShardOf tries again.
func (l *Link) loadLayout(c valkey.Client) {
	ctx, cancel := context.WithTimeout(l.lifetime, l.limit)
	defer cancel()
	server, err := FirstToRespond(ctx, c)
	if err != nil {
		return
	}
	ranges, err := server.Do(ctx, server.B().ClusterSlots().Build()).ToArray()
	if err == nil {
		l.shards.layout.Store(parseLayout(ranges))
		l.shards.loadAt.Store(time.Now().Add(layoutTTL).UnixMilli())
	}
}

// parseLayout reads the reply to CLUSTER SLOTS. Each range has its first slot, its last slot and its primary.
func parseLayout(ranges []valkey.ValkeyMessage) *layout {
	shardOfSlot, shardOfPrimary := new(layout), map[string]uint16{}
	for _, r := range ranges {
		fields, _ := r.ToArray()
		if len(fields) < 3 {
			continue
		}
		first, _ := fields[0].AsInt64()
		last, _ := fields[1].AsInt64()
		primary := fields[2].String()
		for slot := max(first, 0); slot <= min(last, slotCount-1); slot++ {
			if shardOfPrimary[primary] == 0 {
				shardOfPrimary[primary] = uint16(slot) + 1
			}
			shardOfSlot[slot] = shardOfPrimary[primary]
		}
	}
	return shardOfSlot
}

func (l *Link) breakerOf(shard int) *breaker {
	if shard == 0 {
		return &l.breaker
	}
	b, found := l.shards.breakers.Load(shard)
	if !found {
		b, _ = l.shards.breakers.LoadOrStore(shard, &breaker{log: l.breaker.log.With("first_slot", shard-1)})
	}
	return b.(*breaker)
}

// FirstToRespond pings Valkey, and returns a client for commands without a key. In a Valkey Cluster, that is the server
// that responds first. The library would choose one at random, even if it has failed.
func FirstToRespond(ctx context.Context, c valkey.Client) (_ valkey.Client, err error) {
	ping := func(server valkey.Client) error { return server.Do(ctx, server.B().Ping().Build()).Error() }
	if c.Mode() != valkey.ClientModeCluster {
		return c, ping(c)
	}
	type reply struct {
		server valkey.Client
		err    error
	}
	servers := c.Nodes()
	replies := make(chan reply, len(servers))
	for _, server := range servers {
		go func() { replies <- reply{server, ping(server)} }()
	}
	err = valkey.ErrNoSlot
	for range servers {
		r := <-replies
		if err = r.err; err == nil {
			return r.server, nil
		}
	}
	return nil, err
}
