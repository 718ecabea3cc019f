package main

import (
	"context"
	"iter"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/pebblestore"
	"github.com/aquifer-fleet/aquifer/node/store/sqlitestore"
	"github.com/aquifer-fleet/aquifer/node/store/storetest"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// openStore returns a store of the user's own, which has none of the optional methods.
func openStore(ctx context.Context, o node.StoreOptions) (store.Store, error) {
	s, err := pebblestore.Open(ctx, pebblestore.Options{Dir: o.Path, FailedTTL: o.FailedTTL, Ledger: o.Ledger})
	return struct{ ownStore }{s}, err
}

var (
	_               = []func(*testing.T, storetest.Opener){storetest.Run, storetest.RunLedger}
	_               = []store.Grouper{(*pebblestore.Store)(nil), (*sqlitestore.Store)(nil)}
	_               = []options{(*pebblestore.Store)(nil), (*sqlitestore.Store)(nil)}
	_ redirect.Pins = pins(nil)

	_ interface {
		store.Rewriter
		store.KeyValues
		store.Deleter
		store.Delayer
		store.Orderer
	} = options(nil)
	_ interface {
		store.ResultKeeper
		store.PayloadReader
		store.Indexer
	} = historyOptions(nil)
	_ store.KeyKeeper         = (*pebblestore.Store)(nil)
	_ store.CredentialRemover = (*pebblestore.Store)(nil)

	_ func(*sqlitestore.Store) int64 = (*sqlitestore.Store).ReusableBytes
)

// ownStore has the methods that a user's store must have.
type ownStore interface {
	Insert(ctx context.Context, j *job.Job, d store.Durability) (store.Inserted, error)
	InsertBegun(ctx context.Context, j *job.Job, startedAt time.Time, d store.Durability) (store.Inserted, error)
	Find(ctx context.Context, key job.KeyHash) (store.Holder, error)
	Get(ctx context.Context, id job.ID) (job.Snapshot, error)
	Payload(ctx context.Context, id job.ID) ([]byte, error)
	List(ctx context.Context, q store.Query) (store.Page, error)
	Begin(ctx context.Context, e job.Entry, next job.State, startedAt time.Time) error
	Join(ctx context.Context, id job.ID) error
	Retry(ctx context.Context, e job.Entry, next job.State) error
	Finish(ctx context.Context, f store.Finish) (job.Entry, error)
	Record(ctx context.Context, id job.ID, next job.State) error
	Postpone(ctx context.Context, e job.Entry, next job.Webhook) error
	Settle(ctx context.Context, id job.ID, next job.Webhook) error
	Owe(ctx context.Context, id job.ID) (job.Entry, error)
	Lane(ctx context.Context, line job.Line, lane job.Lane, after job.Order, limit int) ([]job.Entry, error)
	Ahead(ctx context.Context, line job.Line, lane job.Lane, after, before job.Order, limit int) (int, error)
	Waiting(ctx context.Context, line job.Line) iter.Seq2[job.Entry, error]
	Due(ctx context.Context, now time.Time, limit int) ([]store.Due, time.Time, error)
	Pending(ctx context.Context) iter.Seq2[store.Due, error]
	Requeue(ctx context.Context, d store.Due) (job.Entry, error)
	Override(ctx context.Context, host string, o store.Override) error
	Overrides(ctx context.Context, now time.Time) (map[string]store.Override, error)
	Ledgered() uint64
	LedgerBatch(ctx context.Context, limit int) ([]job.LedgerEntry, error)
	LedgerFlushed(ctx context.Context, last job.Order) error
	ClearFlushed(ctx context.Context) (int, error)
	Unfinished(ctx context.Context) iter.Seq2[store.Handed, error]
	Offer(ctx context.Context, peer string, work []store.Handed) ([]store.Handed, error)
	Offers(ctx context.Context) iter.Seq2[store.Offered, error]
	Keep(ctx context.Context, peer string, work []store.Handed) ([]store.Handed, error)
	Forget(ctx context.Context, peer string, work []store.Handed) error
	Judge(ctx context.Context, work []store.Handed) ([]store.Adoption, error)
	Adopt(ctx context.Context, work []store.Handed) ([]store.Adoption, error)
	Left(ctx context.Context) iter.Seq2[job.ID, error]
	Interrupted(ctx context.Context) ([]store.Interrupted, error)
	Expire(ctx context.Context, now time.Time, limit int) (int, error)
	Usage() store.Usage
	Sync(ctx context.Context) error
	Close() error
}

// options has the methods that it may have.
type options interface {
	Rewrite(ctx context.Context, j *job.Job) error
	WritePairs(ctx context.Context, pairs []store.Pair) error
	ReadPairs(ctx context.Context, from, to []byte, limit int) ([]store.Pair, error)
	Delete(ctx context.Context, ids []job.ID) error
	InsertDelayed(ctx context.Context, j *job.Job, dueAt int64, d store.Durability) (store.Inserted, error)
	Ordered(ctx context.Context, key job.OrderHash, from uint64, limit int) ([]store.OrderEntry, error)
	AllOrdered(ctx context.Context) iter.Seq2[store.OrderEntry, error]
	Reschedule(ctx context.Context, id job.ID, dueAt int64) error
	DropOrdered(ctx context.Context, e store.OrderEntry) error
	Failed() <-chan struct{}
	Full() bool
	Identity(ctx context.Context) (uint64, error)
	Finished(ctx context.Context) iter.Seq2[store.Handed, error]
	Import(ctx context.Context, copies []store.Handed) (int, error)
	Disown(ctx context.Context, peer string, work []store.Handed) error
	ReplicationState(ctx context.Context) (string, error)
	SetReplicationState(ctx context.Context, state string) error
	Checkpoint(ctx context.Context, path string) error
}

// historyOptions has the methods with which it may keep a history.
type historyOptions interface {
	store.Deleter
	CutResults(context.Context, int64) (int, error)
	ResultBytes(context.Context) (int64, error)
	ReadPayload(context.Context, job.ID, int64, []byte) (int, error)
	Digests(context.Context) iter.Seq2[store.Digest, error]
	DiskBytes(context.Context, job.ID, job.ID) (int64, error)
	Reclaim(context.Context, job.ID, job.ID) error
}

type pins interface {
	Pinned(ctx context.Context, key [32]byte) (string, error)
	Pin(ctx context.Context, key [32]byte, region string, until time.Time) error
	Unpin(ctx context.Context, key [32]byte) error
}
