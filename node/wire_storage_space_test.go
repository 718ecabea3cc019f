package node

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// emptiedStore is a store of 11 MB in a file of 120 MB that does not shrink, like SQLite's.
type emptiedStore struct{ store.Store }

func (emptiedStore) Usage() store.Usage   { return store.Usage{Bytes: 11 << 20} }
func (emptiedStore) ReusableBytes() int64 { return 109 << 20 }

func TestFreePagesOfAStoreCountAsRoom(t *testing.T) {
	disk := fullVolume{vfs.NewMem()}
	w := &storageWiring{
		env:          &env{cfg: DefaultConfig(), deps: Deps{FS: disk, Registry: prometheus.NewRegistry()}},
		storageParts: &storageParts{local: emptiedStore{}, store: emptiedStore{}},
	}
	w.addGate(nil)
	if v := w.gate.View(); v.DBMaxBytes != 100<<20 || w.gate.DiskIsFull() {
		t.Errorf("the limit is %d bytes, and the disk is full: %v", v.DBMaxBytes, w.gate.DiskIsFull())
	}
}

type fullVolume struct{ vfs.FS }

func (fullVolume) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 5 << 20, TotalBytes: 150 << 20}, nil
}
