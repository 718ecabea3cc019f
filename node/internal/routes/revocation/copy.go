package revocation

import (
	"cmp"
	"context"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// Copy keeps one node's List outside its disk.
type Copy interface {
	// ReadUsers returns nil if there is no copy.
	ReadUsers(ctx context.Context) ([]byte, error)
	WriteUsers(ctx context.Context, users []byte, ttl time.Duration) error
}

// KeepCopy restores the users that the node had on an earlier disk, and then updates c until ctx ends. Call it after SetUsers.
// It reads c only once, because in a rolling deployment the node's successor writes its new users there.
func (l *List) KeepCopy(ctx context.Context, c Copy) {
	for range ctxtime.Rounds(ctx, syncInterval) {
		if err := l.restore(ctx, c); err == nil {
			break
		}
	}
	for range ctxtime.Rounds(ctx, syncInterval) {
		value, _ := cbor.Marshal(l.snapshot())  // records always encode
		_ = c.WriteUsers(ctx, value, retention) // replication reports an outage
	}
}

func (l *List) restore(ctx context.Context, c Copy) error {
	value, err := c.ReadUsers(ctx)
	if err != nil || value == nil {
		return err
	}
	var earlier records
	if err := cbor.Unmarshal(value, &earlier); err != nil {
		return err
	}
	known, lost := l.snapshot(), make(records)
	for user, r := range earlier {
		if _, ok := known[user]; !ok {
			r.RevokedAt = cmp.Or(r.RevokedAt, time.Now().UnixMilli())
			lost[user] = r
		}
	}
	l.table.Merge(lost.revocations()...)
	return nil
}
