package sqlitestore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/fxamacker/cbor/v2"
	"modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// database is one connection with its prepared statements. It is not safe for concurrent use. Statements run without a deadline,
// because each one is short and an interrupted commit would have an unknown outcome.
type database struct {
	pool       *sql.DB
	conn       *sql.Conn
	statements map[string]*sql.Stmt // by SQL text
	decoder    cbor.DecMode
	logger     *slog.Logger

	run          int64           // identifies this process in the attempts that it opens
	pageSize     int64           // 0 until usedBytes has run
	changed      bool            // the latest transaction changed a row
	deleted      bool            // the latest transaction deleted a row
	hasOrdered   bool            // the table ordered is known to exist
	hasKeptKeys  bool            // the table kept_keys exists
	corrupt      map[job.ID]bool // jobs with a record that could not be decoded
	corruptCount atomic.Int64    // len(corrupt), for readers without the connection
}

// connect opens a connection with the given URI parameters.
func connect(ctx context.Context, o Options, parameters string) (*database, error) {
	path, err := filepath.Abs(o.Path)
	if err != nil {
		return nil, err
	}
	db := &database{statements: make(map[string]*sql.Stmt), corrupt: make(map[job.ID]bool), logger: o.Logger}
	// Records contain response data from targets, which need not be valid UTF-8.
	if db.decoder, err = (cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid, MaxArrayElements: 1 << 20}).DecMode(); err != nil {
		return nil, err
	}
	uri := url.URL{Scheme: "file", Path: filepath.ToSlash(path), RawQuery: parameters, OmitHost: true}
	if db.pool, err = sql.Open("sqlite", uri.String()); err != nil {
		return nil, err
	}
	if db.conn, err = db.pool.Conn(ctx); err != nil {
		return nil, errors.Join(err, db.pool.Close())
	}
	return db, nil
}

func (db *database) close() error {
	var errs []error
	for _, statement := range db.statements {
		errs = append(errs, statement.Close())
	}
	return errors.Join(append(errs, db.conn.Close(), db.pool.Close())...)
}

func (db *database) prepare(query string) (*sql.Stmt, error) {
	if statement, ok := db.statements[query]; ok {
		return statement, nil
	}
	statement, err := db.conn.PrepareContext(context.Background(), query)
	if err == nil {
		db.statements[query] = statement
	}
	return statement, err
}

// exec runs a statement that changes no rows, such as a pragma.
func (db *database) exec(query string, args ...any) error {
	statement, err := db.prepare(query)
	if err == nil {
		_, err = statement.ExecContext(context.Background(), args...)
	}
	return err
}

// changeCount runs an INSERT, UPDATE or DELETE and returns the number of rows that it changed.
func (db *database) changeCount(query string, args ...any) (int, error) {
	statement, err := db.prepare(query)
	if err != nil {
		return 0, err
	}
	result, err := statement.ExecContext(context.Background(), args...)
	if err != nil {
		return 0, markCorrupt(err)
	}
	n, err := result.RowsAffected()
	db.changed = db.changed || n > 0
	db.deleted = db.deleted || n > 0 && strings.HasPrefix(query, "DELETE")
	return int(n), err
}

// change runs an INSERT, UPDATE or DELETE.
func (db *database) change(query string, args ...any) error {
	_, err := db.changeCount(query, args...)
	return err
}

// get scans the first row of a query into dest. It returns store.ErrNotFound if there is no row.
func (db *database) get(dest []any, query string, args ...any) error {
	statement, err := db.prepare(query)
	if err == nil {
		err = statement.QueryRowContext(context.Background(), args...).Scan(dest...)
	}
	if errors.Is(err, sql.ErrNoRows) {
		return store.ErrNotFound
	}
	return markCorrupt(err)
}

// number returns the integer that a query selects, or 0 if there is no row.
func (db *database) number(query string, args ...any) (n int64, err error) {
	if err = db.get([]any{&n}, query, args...); errors.Is(err, store.ErrNotFound) {
		return 0, nil
	}
	return n, err
}

// selectAll returns the rows of a query. columns returns the scan destinations inside a T.
func selectAll[T any](db *database, columns func(*T) []any, query string, args ...any) (list []T, err error) {
	statement, err := db.prepare(query)
	if err != nil {
		return nil, err
	}
	rows, err := statement.QueryContext(context.Background(), args...)
	if err != nil {
		return nil, markCorrupt(err)
	}
	defer rows.Close()
	for rows.Next() {
		var row T
		if err := rows.Scan(columns(&row)...); err != nil {
			return nil, err
		}
		list = append(list, row)
	}
	return list, markCorrupt(rows.Err())
}

// transact runs f in a transaction. If f changed a row, transact returns the new size of the database.
func (db *database) transact(f func() error) (bytes int64, err error) {
	if err := db.exec(`BEGIN`); err != nil {
		return 0, err
	}
	db.changed, db.deleted = false, false
	committed := false
	defer func() {
		if !committed {
			_ = db.exec(`ROLLBACK`) // fails if SQLite has already rolled back, as it does on a full disk
		}
	}()
	if err = f(); err == nil && db.changed {
		bytes, err = db.usedBytes()
	}
	if err == nil {
		err = db.exec(`COMMIT`)
	}
	committed = err == nil
	return bytes, err
}

// usedBytes returns the size of the pages that hold data.
func (db *database) usedBytes() (int64, error) {
	pages, pagesErr := db.number(`PRAGMA page_count`)
	free, freeErr := db.number(`PRAGMA freelist_count`)
	var sizeErr error
	if db.pageSize == 0 { // SQLite compiles this pragma anew each time
		db.pageSize, sizeErr = db.number(`PRAGMA page_size`)
	}
	return (pages - free) * db.pageSize, errors.Join(pagesErr, freeErr, sizeErr)
}

// resultCode returns SQLite's primary result code in err, or 0 if err is not from SQLite.
func resultCode(err error) int {
	if e, ok := errors.AsType[*sqlite.Error](err); ok {
		return e.Code() & 0xff
	}
	return 0
}

// markCorrupt wraps SQLite's error for a damaged page in store.ErrCorrupt.
func markCorrupt(err error) error {
	if err != nil && resultCode(err) == sqlite3.SQLITE_CORRUPT {
		return fmt.Errorf("%w: %w", store.ErrCorrupt, err)
	}
	return err
}

// fixedBlob scans a BLOB into an array of the same length, such as a job ID.
type fixedBlob []byte

// Scan implements sql.Scanner.
func (b fixedBlob) Scan(value any) error {
	blob, ok := value.([]byte)
	if !ok || len(blob) != len(b) {
		return fmt.Errorf("%w: want a BLOB of %d bytes, got %x", store.ErrCorrupt, len(b), value)
	}
	copy(b, blob)
	return nil
}

func idColumn(id *job.ID) []any { return []any{fixedBlob(id[:])} }
