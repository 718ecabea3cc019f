package replication

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"log/slog"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeyscript"
)

const (
	// callTimeout bounds a call to Valkey, and replicaWait the part of it that waits for Valkey's replicas.
	callTimeout = 2 * time.Second
	replicaWait = time.Second
	// reshardWait is how long a call waits while a Valkey Cluster moves the group's slot. Valkey then counts as unavailable.
	reshardWait = time.Second
	// batchJobs and batchBytes bound the copies in one call. One copy may be larger. batchBytes is the lowest value of
	// proto-max-bulk-len, and needs a link of only 4 Mbit/s.
	batchJobs  = 512
	batchBytes = 1 << 20
	// maxBodyBytes is the largest body of a job that gets a copy, which must be sent within callTimeout.
	maxBodyBytes = 32 << 20
)

// errUnavailable means that a call was not made, because the node has no lease.
var errUnavailable = errors.New("the node has no lease for its copies")

// ValkeyConfig configures replication to Valkey.
type ValkeyConfig struct {
	Target link.Target
	// Prefix starts all keys, and is followed by the group. Empty means "aquifer:".
	Prefix string
	// Group names the nodes that take over each other's jobs.
	Group string
	// Region is the end of Group, or empty without regions.
	Region string
	// Cluster describes the node's cluster. A process does not supersede a running one with another description.
	Cluster string
	// Address is where the other members reach the node.
	Address string
	// WaitReplicas is how many of Valkey's replicas must have a copy.
	WaitReplicas int
}

// Valkey is a Replicator whose copies are in Valkey. It adds what needs one place for all nodes: the takeover of
// regions, the index of order keys, and the copies of other data than jobs.
type Valkey struct {
	*Replicator
	keyspace
	settings ValkeyConfig
	link     *link.Link // carries all calls but the large copies
	// largeLinks carries those, by Writer. If writers shared one, a refused copy would also fail the other's.
	largeLinks [2]*link.Link
	scripts    scripts
	memory     memoryWatch
	usersLog   ratelog.Limiter
	// lacksRecords is set from a start on a new or older disk until the node has imported its own records.
	lacksRecords atomic.Bool
	trimmed      prometheus.Counter
}

// keyspace names the keys of a replication group.
type keyspace struct {
	prefix string   // of all keys
	keys   []string // that each script declares
}

func (c ValkeyConfig) keyspaceOf(group string) keyspace {
	// The braces are a hash tag, which keeps the keys in one slot of a Valkey Cluster.
	prefix := cmp.Or(c.Prefix, "aquifer:") + "{" + group + "}:"
	return keyspace{prefix, valkeyscript.Keys(prefix + "nodes")}
}

// NewValkey returns a Valkey that has not contacted the server yet.
func NewValkey(c Config, settings ValkeyConfig) (_ *Valkey, err error) {
	r := &Valkey{keyspace: settings.keyspaceOf(settings.Group), settings: settings, scripts: newScripts()}
	r.memory.last.Store(new(serverMemory))
	if r.Replicator, err = New(c, valkeyPlace{r}, valkeyGroup{r}); err != nil {
		return nil, err
	}
	if r.link, err = link.New(link.Config{Target: settings.Target, Timeout: callTimeout, Logger: c.Logger}); err != nil {
		return nil, err
	}
	quiet := link.Config{Target: settings.Target, Timeout: callTimeout, Logger: slog.New(slog.DiscardHandler)}
	for i := range r.largeLinks {
		if r.largeLinks[i], err = link.New(quiet); err != nil {
			return nil, err
		}
	}
	r.registerMemoryMetrics()
	return r, nil
}

// Prefix returns the prefix of the keys of the node's group.
func (r *Valkey) Prefix() string { return r.prefix }

// Close stops the Replicator and closes its connections.
func (r *Valkey) Close() {
	r.Replicator.Close()
	r.link.Close()
	for _, l := range r.largeLinks {
		l.Close()
	}
}

// eval runs a script, and sends its source if the server lacks it.
func (r *Valkey) eval(ctx context.Context, c valkey.CoreClient, s script, args []string) (valkey.ValkeyMessage, error) {
	g := cmp.Or(s.keyspace, &r.keyspace)
	n := int64(len(g.keys))
	reply, err := c.Do(ctx, c.B().Evalsha().Sha1(s.sha).Numkeys(n).Key(g.keys...).Arg(g.prefix, r.cfg.NodeID).Arg(args...).Build()).ToMessage()
	if hasCode(err, "NOSCRIPT") {
		return c.Do(ctx, c.B().Eval().Script(s.source).Numkeys(n).Key(g.keys...).Arg(g.prefix, r.cfg.NodeID).Arg(args...).Build()).ToMessage()
	}
	return reply, err
}

// hasCode reports whether err is an error reply that starts with code.
func hasCode(err error, code string) bool {
	reply, ok := errors.AsType[*valkey.ValkeyError](err)
	return ok && strings.HasPrefix(reply.Error(), code)
}

// call is link.Do, but repeats a call that Valkey has rejected because the group's slot is moving.
func call[T any](ctx context.Context, l *link.Link, f func(context.Context, valkey.Client) (T, error)) (T, error) {
	return link.Do(ctx, l, func(ctx context.Context, c valkey.Client) (T, error) {
		for began := time.Now(); ; {
			got, err := f(ctx, c)
			moving := hasCode(err, "TRYAGAIN") || hasCode(err, "ASK") || hasCode(err, "MOVED") // a dedicated connection follows no redirect
			if !moving || time.Since(began) > reshardWait || !ctxtime.Sleep(ctx, reshardWait/50) {
				return got, err
			}
		}
	})
}

// run runs a script.
func (r *Valkey) run(ctx context.Context, s script, args ...string) (valkey.ValkeyMessage, error) {
	got, err := r.runAndWait(ctx, r.link, 0, s, args...)
	return got.reply, err
}

// count runs a script that returns a number.
func (r *Valkey) count(ctx context.Context, s script, args ...string) (int, error) {
	reply, err := r.run(ctx, s, args...)
	if err != nil {
		return 0, err
	}
	n, err := reply.AsInt64()
	return int(n), err
}

// texts runs a script that returns a list of strings.
func (r *Valkey) texts(ctx context.Context, s script, args ...string) ([]string, error) {
	reply, err := r.run(ctx, s, args...)
	if err != nil {
		return nil, err
	}
	return reply.AsStrSlice()
}

// waited is the reply of a script, and whether enough replicas have confirmed its writes.
type waited struct {
	reply     valkey.ValkeyMessage
	confirmed bool
}

// runAndWait runs a script and waits for a number of Valkey's replicas. WAIT blocks its connection, so the two get one of their own.
func (r *Valkey) runAndWait(ctx context.Context, l *link.Link, replicas int, s script, args ...string) (waited, error) {
	return call(ctx, l, func(ctx context.Context, shared valkey.Client) (w waited, err error) {
		if replicas == 0 {
			w.reply, err = r.eval(ctx, shared, s, args)
			w.confirmed = true
			return w, err
		}
		c, release := shared.Dedicate()
		defer release()
		if w.reply, err = r.eval(ctx, c, s, args); err != nil {
			return w, err
		}
		n, err := c.Do(ctx, c.B().Wait().Numreplicas(int64(replicas)).Timeout(replicaWait.Milliseconds()).Build()).AsInt64()
		w.confirmed = n >= int64(replicas)
		return w, err
	})
}

// scan iterates over the pages of one of the node's own collections. Each page alternates job IDs and their values.
func (r *Valkey) scan(ctx context.Context, command, collection string) iter.Seq2[[]string, error] {
	key := r.prefix + collection + ":" + r.cfg.NodeID
	return func(yield func([]string, error) bool) {
		for cursor := uint64(0); ; {
			from := strconv.FormatUint(cursor, 10)
			page, err := link.Do(ctx, r.link, func(ctx context.Context, c valkey.Client) (valkey.ScanEntry, error) {
				return c.Do(ctx, c.B().Arbitrary(command).Keys(key).Args(from, "COUNT", strconv.Itoa(batchJobs)).Build()).AsScanEntry()
			})
			if cursor = page.Cursor; !yield(page.Elements, err) || err != nil || cursor == 0 {
				return
			}
		}
	}
}
