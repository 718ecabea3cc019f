package results

import (
	"context"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/earlycopy"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// pauseWait is how long a careful claim waits after Config.Timeout. It outlasts a pause such as the fork for a snapshot.
const pauseWait = 500 * time.Millisecond

// claimCommand writes a claim to a free key.
type claimCommand struct {
	key, value string
	ttl        time.Duration
	// marker is the name of a key that must exist, or empty.
	marker string
}

func (r *Region) newClaim(key job.Key, id job.ID, attempt time.Duration, careful bool) claimCommand {
	mine := marshal(entry{Claim: id.String(), Instance: r.cfg.Instance, User: userOf(key)})
	c := claimCommand{key: r.key(key), value: mine, ttl: attempt + claimTTL}
	if careful && !r.cfg.Clustered && r.marker.written.Load() { // without peers, nothing else covers the time until Lost notices a loss
		c.marker = r.marker.name
	}
	return c
}

// PrepareClaim returns the write with which ClaimOrFail would begin, for replication to send with the job's copy. The caller must use
// ClaimOrFail if PrepareClaim returns false or the write does not succeed.
func (r *Region) PrepareClaim(key job.Key, id job.ID, attempt time.Duration) (earlycopy.Claim, bool) {
	now := time.Now()
	if r == nil || !r.cfg.Claims || r.health.recovering(now) || isAmbiguous(key) {
		return earlycopy.Claim{}, false
	}
	c := r.newClaim(key, id, attempt, r.health.careful(now))
	return earlycopy.Claim{Key: c.key, Value: c.value, TTL: c.ttl, Marker: c.marker, Granted: r.metrics.claims.WithLabelValues(claimed).Inc}, true
}

// sendClaim writes a claim, and returns the key's previous value. With an error, an empty value does not show that the key is free.
func (r *Region) sendClaim(ctx context.Context, c claimCommand, careful bool) (string, error) {
	if careful && r.health.recovering(time.Now()) { // a claim would keep the key's holder from writing its entry again
		text, _ := r.get(ctx, c.key)
		return text, ErrUndecided
	}
	reply, err := link.Do(ctx, r.foreground, c.send)
	if err != nil && careful {
		ctx, cancel := context.WithTimeout(ctx, pauseWait)
		defer cancel()
		reply, err = link.Do(ctx, r.background, c.send)
	}
	if reply.markerGone {
		r.health.dataLost(time.Now())
		return reply.previous, ErrUndecided
	}
	return reply.previous, err
}

type claimReply struct {
	previous   string
	markerGone bool
}

func (c claimCommand) send(ctx context.Context, client valkey.Client) (reply claimReply, err error) {
	set := client.B().Set().Key(c.key).Value(c.value).Nx().Get().Px(c.ttl).Build().ToRetryable()
	if c.marker == "" {
		reply.previous, err = stringOrEmpty(client.Do(ctx, set))
		return reply, err
	}
	replies := client.DoMulti(ctx, set, client.B().Get().Key(c.marker).Build())
	reply.previous, err = stringOrEmpty(replies[0])
	reply.markerGone = valkey.IsValkeyNil(replies[1].Error())
	return reply, err
}
