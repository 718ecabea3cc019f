package replication_test

import (
	"log/slog"
	"maps"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation/owners"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestOwnersOfObjectsOutlastADiskOrValkeysData(t *testing.T) {
	w := newWorld(t)
	r, err := replication.NewValkey(
		replication.Config{Logger: slog.New(slog.DiscardHandler)},
		replication.ValkeyConfig{Target: link.Target{URL: w.URL()}, Group: "default"})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	file, expired := owners.KeyOf("file"), owners.KeyOf("expired")
	want := owners.Records{file: {User: owners.KeyOf("ada"), At: 2}}
	table := owners.NewTable(nil)
	table.Set(job.ID{}, file, want[file])
	table.Set(job.ID{}, expired, owners.Record{At: 2, Expires: 1})
	first := owners.NewSyncer(table, "a", nil, r, func() bool { return true })
	for range 2 {
		first.Flush(t.Context())
		if _, _, err := r.ExchangeOwners(t.Context(), owners.Records{file: {User: owners.KeyOf("earlier"), At: 1}}, nil); err != nil {
			t.Fatal(err)
		}
		onEmptyDisk := owners.NewSyncer(owners.NewTable(nil), "b", nil, r, nil)
		if got := onEmptyDisk.Ask(t.Context(), []owners.Key{expired, file}); !maps.Equal(got, want) {
			t.Errorf("got the records %v, want %v", got, want)
		}
		w.Do("FLUSHALL")
	}
}
