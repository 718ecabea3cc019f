package batchrun

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// fullDisk takes three bytes, and the others only from the time freed.
type fullDisk struct {
	strings.Builder
	freed time.Time
}

func (d *fullDisk) Write(p []byte) (int, error) {
	if time.Now().Before(d.freed) {
		n, _ := d.Builder.Write(p[:3-d.Len()])
		return n, syscall.ENOSPC
	}
	return d.Builder.Write(p)
}

func TestOnlyATemporaryNodeWaitsForTheJournalsDisk(t *testing.T) {
	for _, c := range []struct {
		temporary bool
		fullFor   time.Duration
		want      string
	}{
		{true, time.Hour, "result\n"},
		{true, 2 * keepLimit, "res"},
		{false, time.Hour, "res"},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := &fullDisk{freed: time.Now().Add(c.fullFor)}
			err := (&Client{Temporary: c.temporary}).writeJournal(t.Context(), disk, []byte("result\n"))
			if disk.String() != c.want || isDiskFull(err) != (c.want == "res") {
				t.Errorf("%+v: wrote %q, error %v", c, disk.String(), err)
			}
		})
	}
}
