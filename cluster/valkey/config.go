package valkey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
)

// Config configures a View. A zero duration selects the default.
type Config struct {
	// Self is this node.
	Self cluster.Member
	// Aliases lists this node's addresses as IP:port. A tenant that Canalis has assigned to one of them, or to the host and port
	// of Self.Address, belongs to this node. An alias that several members list names none of them.
	Aliases []string
	// Link is the connection to the Valkey that all nodes of the region share. Its timeout bounds how long a request waits for
	// the owner lookup.
	Link *link.Link
	// Prefix is the prefix of every key; empty means "aqueduct:". A trailing ":" is added if it is missing.
	Prefix string
	// HashTag is added to every key so that a Valkey Cluster keeps all keys in one slot, as the scripts require. Leave it empty
	// for other deployments.
	HashTag string
	// Heartbeat is the interval between heartbeats; the default is 5 s. A lower value detects changes sooner and puts more load
	// on Valkey.
	Heartbeat time.Duration
	// TTL is how long a node counts as alive after its last heartbeat. It is also how long this node keeps serving without Valkey
	// and without the other members' assent. The default is 15 s, and the minimum is three heartbeats.
	TTL time.Duration
	// Idle is how long a tenant stays with its owner after its last request; the default is 5 min.
	Idle time.Duration
	// Busy reports whether this node has unfinished work for a routing key, in which case it keeps the key. It is not called for
	// keys longer than 128 bytes. If Busy is nil, only requests keep a tenant active.
	Busy func(key string) bool
	// Work iterates over the routing keys for which this node has unfinished work, including recovered and handed-off jobs. The
	// node keeps renewing those that Valkey assigns to it, even if it has seen no request for them. Work may be nil.
	Work func() iter.Seq[string]
	// Ask requests another member's vote on whether this node may keep serving without Valkey. The context bounds the wait. If
	// Ask is nil, the node stops serving when TTL has passed.
	Ask func(ctx context.Context, m cluster.Member) (cluster.Assent, error)
	// Load returns the number of tenants for which the node has work, including recovered jobs. If Load is nil, the node reports
	// only the tenants that it has seen assigned to itself.
	Load   func() int
	Logger *slog.Logger
	// Registerer registers the metrics; nil disables them.
	Registerer prometheus.Registerer
}

const (
	defaultPrefix    = "aqueduct:"
	defaultHeartbeat = 5 * time.Second
	defaultTTL       = 15 * time.Second
	defaultIdle      = 5 * time.Minute
)

// MinBeats is the minimum ratio of TTL to Heartbeat. It allows for one lost heartbeat and one late heartbeat.
const MinBeats = 3

func (c Config) withDefaults() (Config, error) {
	address, err := cluster.ParseAddress(c.Self.Address)
	if err == nil {
		c.Self.Address = address
	}
	err = errors.Join(err, CheckHashTag(c.HashTag))
	if c.Heartbeat < 0 || c.TTL < 0 || c.Idle < 0 {
		err = errors.Join(err, errors.New("heartbeat, TTL and idle time must not be negative"))
	}
	c.Heartbeat = cmp.Or(c.Heartbeat, defaultHeartbeat)
	c.TTL = cmp.Or(c.TTL, defaultTTL)
	c.Idle = cmp.Or(c.Idle, defaultIdle)
	c.TTL = max(c.TTL, MinBeats*c.Heartbeat)
	c.Prefix = cmp.Or(c.Prefix, defaultPrefix)
	if !strings.HasSuffix(c.Prefix, ":") {
		c.Prefix += ":"
	}
	if c.HashTag != "" {
		c.Prefix += "{" + c.HashTag + "}:"
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c, errors.Join(err, c.Self.Check())
}

// CheckHashTag returns an error if tag is not a valid hash tag.
func CheckHashTag(tag string) error {
	if strings.ContainsAny(tag, "{}") {
		return fmt.Errorf("the hash tag of Valkey keys must not contain { or }, got %q", tag)
	}
	return nil
}

// assignmentTTL returns the lifetime of an assignment that is not renewed.
func (c Config) assignmentTTL() time.Duration { return c.Idle + 2*c.Heartbeat }
