package answers

import (
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
)

func newTestTable(t *testing.T, limit usage) *Table {
	logger := slog.New(slog.DiscardHandler)
	clients := relay.New(relay.Config{Spool: relay.SpoolConfig{
		MaxBytes: 1 << 30, MaxResponseBytes: 1 << 30, Logger: logger, FreeBytes: func() (int64, error) { return 0, os.ErrInvalid },
	}})
	table := NewTable(Config{Clients: clients, DiskStalled: func() bool { return false }, Logger: logger})
	table.limit = limit
	t.Cleanup(table.Close)
	return table
}

// keeps reports whether a visitor can resume a slow response of a size.
func keeps(t *testing.T, table *Table, visitor string, size int) bool {
	a, _ := table.Begin(t.Context(), Request{ID: time.Now().String(), Visitor: visitor})
	time.Sleep(2 * slowTime)
	if a == nil {
		return false
	}
	resp := &relay.Response{Status: http.StatusOK, Body: make([]byte, size)}
	a.Keep(resp, func(http.Header) {}).Close()
	a.Fill(t.Context(), resp)
	rest, err := a.Resume(0)
	if err == nil {
		rest.Response.Close()
	}
	return err == nil
}

func TestVisitorGetsAQuarterOfEachLimit(t *testing.T) {
	const size = 100_000
	for _, limit := range []usage{{8, 1 << 30}, {1000, 8 * size}} {
		synctest.Test(t, func(t *testing.T) {
			table := newTestTable(t, limit)
			for visitor := range 5 {
				for i := range 3 {
					if got, want := keeps(t, table, fmt.Sprint(visitor), size), visitor < 4 && i < 2; got != want {
						t.Errorf("limit %v: answer %d of visitor %d is kept: %v", limit, i, visitor, got)
					}
				}
			}
			if table.Close(); table.total != (usage{}) || len(table.byVisitor) > 0 {
				t.Errorf("%v and %v are still charged", table.total, table.byVisitor)
			}
		})
	}
}

func TestStalledDiskGetsNoBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newTestTable(t, usage{8, 1 << 30})
		table.cfg.DiskStalled = func() bool { return true }
		if keeps(t, table, "ada", 100_000) {
			t.Error("the answer is kept")
		}
	})
}
