package node

import (
	"context"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/web/webrecords"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// storeOnFullDisk has no room to record a deletion.
type storeOnFullDisk struct{ store.Store }

func (storeOnFullDisk) Delete(context.Context, []job.ID) error { return store.ErrFull }
func (storeOnFullDisk) Sync(context.Context) error             { return nil }

func TestDeletionThatFindsNoRoomNamesTheDisk(t *testing.T) {
	var full storeOnFullDisk
	d := jobDeleter{local: full, storage: &storageParts{local: full}, jobs: &jobParts{records: new(webrecords.Store)}}
	err := d.delete(t.Context(), map[job.ID]job.Key{{1}: {}})
	if err == nil || !strings.Contains(apiwire.AsFault(err).Detail, "the disk is too full") {
		t.Errorf("got %v, want a message that names the disk", err)
	}
}
