package sqlitestore

import (
	"maps"
	"slices"
)

// Statements returns the SQL that a closed store has run.
func (s *Store) Statements() []string { return slices.Collect(maps.Keys(s.db.statements)) }

// Exec runs SQL on the store's connection.
func (s *Store) Exec(query string, args ...any) error {
	s.lock <- struct{}{}
	defer func() { <-s.lock }()
	return s.db.exec(query, args...)
}

// Number returns the integer that a query on the store's connection selects.
func (s *Store) Number(query string) (int64, error) {
	s.lock <- struct{}{}
	defer func() { <-s.lock }()
	return s.db.number(query)
}

// BreakSync makes every later sync of the WAL fail.
func (s *Store) BreakSync() error { return s.wal.file.Close() }
