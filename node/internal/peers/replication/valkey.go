package replication

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"strconv"
	"strings"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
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
var errUnavailable = errors.New("valkey is unavailable")

// eval runs a script, and sends its source if the server lacks it.
func (r *Replicator) eval(ctx context.Context, c valkey.CoreClient, s script, args []string) (valkey.ValkeyMessage, error) {
	g := cmp.Or(s.group, &r.group)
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
func (r *Replicator) run(ctx context.Context, s script, args ...string) (valkey.ValkeyMessage, error) {
	got, err := r.runAndWait(ctx, r.link, 0, s, args...)
	return got.reply, err
}

// count runs a script that returns a number.
func (r *Replicator) count(ctx context.Context, s script, args ...string) (int, error) {
	reply, err := r.run(ctx, s, args...)
	if err != nil {
		return 0, err
	}
	n, err := reply.AsInt64()
	return int(n), err
}

// texts runs a script that returns a list of strings.
func (r *Replicator) texts(ctx context.Context, s script, args ...string) ([]string, error) {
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
func (r *Replicator) runAndWait(ctx context.Context, l *link.Link, replicas int, s script, args ...string) (waited, error) {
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
func (r *Replicator) scan(ctx context.Context, command, collection string) iter.Seq2[[]string, error] {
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
