package sqlitestore

import (
	"context"
	_ "embed" // for the schema
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
	"modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"

	"github.com/aquifer-fleet/aquifer/internal/disk/private"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// applicationID is "AQFR". It marks the store's files in the SQLite header.
	applicationID = 0x41514652
	// schemaVersion is the user_version of the files that this build writes.
	schemaVersion = 1
	// walLimitBytes is the size to which SQLite truncates the WAL after a large transaction.
	walLimitBytes = 8 << 20
)

//go:embed schema.sql
var schema string

// contents is what Open finds in a file that it can use.
type contents uint8

const (
	contentsEmpty contents = iota + 1
	contentsLegacy
	contentsCurrent
)

// openDatabase returns a connection that has locked the file, with the current schema in place.
func openDatabase(ctx context.Context, o Options) (*database, error) {
	if err := createIfMissing(o.Path); err != nil {
		return nil, err
	}
	if err := probe(ctx, o); err != nil {
		return nil, err
	}
	db, err := connect(ctx, o, "mode=rw&_pragma=locking_mode(EXCLUSIVE)")
	if err != nil {
		return nil, err
	}
	if err := db.initialize(ctx, o); err != nil {
		return nil, errors.Join(err, db.close())
	}
	db.run = rand.Int64N(1<<62) + 1
	return db, nil
}

// createIfMissing creates an empty file that only its owner can read, because jobs contain credentials. It never opens an existing
// file: closing any descriptor of a file releases all of the process's locks on that file.
func createIfMissing(path string) error {
	switch info, err := os.Stat(path); {
	case err == nil && info.IsDir():
		return errors.New("the path is a directory, as a Pebble store is: use the path of a file")
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return f.Close()
}

// probe rejects a foreign database that has a WAL. A read-write connection would checkpoint that WAL when it closes, and so change
// the file. probe first reads the file without its WAL, which needs no disk space and suffices for the store's own files.
func probe(ctx context.Context, o Options) error {
	wal, err := walPath(o.Path)
	if err != nil {
		return err
	}
	if _, err := os.Stat(wal); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	// A checkpoint that fills the disk leaves a file that is shorter than its header says. Only writable_schema lets SQLite read it.
	for _, parameters := range []string{"immutable=1&_pragma=writable_schema(ON)", "mode=ro"} {
		var db *database
		if db, err = connect(ctx, o, parameters); err != nil {
			continue
		}
		var found contents
		found, err = db.inspect()
		if err = errors.Join(err, db.close()); found == contentsCurrent {
			break
		}
	}
	return err
}

// walPath returns the path of a database's WAL, which SQLite puts beside the target of a symbolic link.
func walPath(path string) (string, error) {
	resolved, err := filepath.EvalSymlinks(path)
	return resolved + "-wal", err
}

// inspect identifies the database. It returns an error for one that the store cannot use.
func (db *database) inspect() (contents, error) {
	application, err := db.number(`PRAGMA application_id`)
	if err != nil {
		return 0, err
	}
	if application == applicationID {
		version, err := db.number(`PRAGMA user_version`)
		if err == nil && version != schemaVersion {
			err = fmt.Errorf("%w: the schema has version %d and this build supports %d: run a newer build, or use another path",
				store.ErrVersion, version, schemaVersion)
		}
		return contentsCurrent, err
	}
	tables, err := db.names(`SELECT name FROM sqlite_schema WHERE type IN ('table', 'view') AND name NOT GLOB 'sqlite_*' ORDER BY name`)
	if err != nil {
		return 0, err
	}
	missing, err := db.missingLegacyColumns()
	found := "its tables are " + strings.Join(tables, ", ")
	switch {
	case err != nil:
		return 0, err
	case application != 0:
		found = fmt.Sprintf("its application_id is %#x", application)
	case len(tables) == 0:
		return contentsEmpty, nil
	case len(missing) == 0:
		return contentsLegacy, nil
	case strings.Contains(found+",", " jobs,"):
		found += "; jobs lacks the columns " + strings.Join(missing, ", ")
	}
	return 0, fmt.Errorf("the database is not an Aquifer store (%s) and was left unchanged: use another path", found)
}

func (db *database) names(query string) ([]string, error) {
	return selectAll(db, func(name *string) []any { return []any{name} }, query)
}

// initialize locks the file, creates or migrates the schema, and configures the connection.
func (db *database) initialize(ctx context.Context, o Options) error {
	// In exclusive locking mode, the connection keeps the lock after the transaction. Temporary data stays in memory, because a
	// container may have no writable temporary directory.
	const setup = `BEGIN EXCLUSIVE; ROLLBACK; PRAGMA synchronous = FULL; PRAGMA temp_store = MEMORY; PRAGMA secure_delete = ON;
		PRAGMA cache_size = -%d`
	if err := db.exec(fmt.Sprintf(setup, o.CacheBytes>>10)); err != nil {
		return err
	}
	found, err := db.inspect()
	if err != nil {
		return err
	}
	wal, err := walPath(o.Path)
	if err != nil {
		return err
	}
	// SQLite gives the files that it creates later the mode of the database.
	private.Restrict(vfs.Default, o.Logger, o.Path, wal, strings.TrimSuffix(wal, "-wal")+"-shm")
	switch found {
	case contentsCurrent:
		_, err = db.transact(func() error {
			return errors.Join(db.addDigestColumn(), db.findKeptKeys(), db.exec(createGrouped))
		})
	case contentsEmpty:
		_, err = db.transact(db.createSchema)
	case contentsLegacy:
		err = db.migrate(ctx, o.Path)
	}
	if err != nil {
		return err
	}
	// With synchronous = NORMAL, SQLite syncs only around checkpoints. The walSyncer syncs the commits in between. The SELECT
	// creates the WAL, which the walSyncer opens.
	return db.exec(fmt.Sprintf(`PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA journal_size_limit = %d;
		SELECT id FROM meta`, walLimitBytes))
}

func (db *database) createSchema() error {
	err := db.exec(fmt.Sprintf(`%s PRAGMA application_id = %d; PRAGMA user_version = %d`, schema, applicationID, schemaVersion))
	if err != nil {
		return err
	}
	return errors.Join(db.addDigestColumn(), db.exec(createGrouped))
}

// explainOpenError adds the likely cause and a remedy to an error from opening the file.
func explainOpenError(err error) error {
	detailed, _ := errors.AsType[*sqlite.Error](err)
	switch code := resultCode(err); {
	case code == sqlite3.SQLITE_BUSY:
		return fmt.Errorf("it is open elsewhere: stop the process that has it, or use another path: %w", err)
	case code == sqlite3.SQLITE_NOTADB:
		return fmt.Errorf("the file is not a SQLite database and was left unchanged: move it away, or use another path: %w", err)
	case code == sqlite3.SQLITE_FULL, errors.Is(err, syscall.ENOSPC), detailed != nil && detailed.Code() == sqlite3.SQLITE_IOERR_SHMSIZE:
		return fmt.Errorf("%w: free some space on the volume: %w", store.ErrFull, err)
	case code == sqlite3.SQLITE_READONLY, code == sqlite3.SQLITE_CANTOPEN, errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("the user of this process must be able to write to the file and its directory: %w", err)
	}
	return err
}
