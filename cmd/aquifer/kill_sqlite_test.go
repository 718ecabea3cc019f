//go:build crashpoints || lint

package main

import "testing"

const sqliteBackend = "AQUIFER_STORE_BACKEND=sqlite"

// TestKillEachGapOnSQLite is a short TestKillEachGap for the SQLite store, in the default durability mode.
func TestKillEachGapOnSQLite(t *testing.T) {
	m := mode{name: "sqlite", setting: sqliteBackend}
	for _, g := range gaps() {
		t.Run(g.name+"/alone", func(t *testing.T) { crashWithOneJob(t, m, g) })
		if !testing.Short() {
			t.Run(g.name+"/9", func(t *testing.T) { crashUnderLoad(t, m, g, 9) })
		}
	}
}

// TestKillRandomOnSQLite is TestKillRandom for the SQLite store, with half as many kills.
func TestKillRandomOnSQLite(t *testing.T) { killAtRandom(t, *killsFlag/2, sqliteBackend) }
