-- Schema version 1. Times are Unix milliseconds. A record column holds CBOR with integer keys.

-- The immutable part of each job. key_hash is NULL if the job does not own its idempotency key.
CREATE TABLE jobs (
    id           BLOB NOT NULL PRIMARY KEY,
    user_id      TEXT NOT NULL,
    key_hash     BLOB UNIQUE,
    payload_hash BLOB NOT NULL,
    moves        INTEGER NOT NULL,
    record       BLOB NOT NULL
) STRICT;
CREATE INDEX jobs_by_user ON jobs (user_id, id);

-- The mutable part of each job. The columns from line to attempt_run are derived from the record, for the indexes.
CREATE TABLE states (
    id          BLOB NOT NULL PRIMARY KEY,
    line        INTEGER,          -- the remaining work: 1 for the job, 2 for its webhook; NULL if none, or if offered
    target      TEXT NOT NULL,    -- with tenant, the queue of the remaining work
    tenant      BLOB NOT NULL,
    sequence    INTEGER,          -- set while the work is in its queue
    due_at      INTEGER,          -- set while the work is in the retry schedule
    tried       INTEGER NOT NULL, -- attempts that have ended
    deadline    INTEGER,          -- set while the job waits
    expires_at  INTEGER,          -- set once no work is left
    attempt_run INTEGER,          -- set while an attempt is open: the process that opened it
    peer        TEXT,             -- set while the job is offered to a peer
    flushed     INTEGER,          -- set once the job's ledger entry is flushed
    record      BLOB NOT NULL
) STRICT;
CREATE INDEX states_unfinished ON states (id) WHERE line IS NOT NULL;
CREATE INDEX states_queued ON states (line, target, tenant, sequence, id) WHERE sequence IS NOT NULL;
CREATE INDEX states_by_due_at ON states (due_at, line, id) WHERE due_at IS NOT NULL;
CREATE INDEX states_by_deadline ON states (deadline, id) WHERE deadline IS NOT NULL;
CREATE INDEX states_by_expiry ON states (expires_at, id) WHERE expires_at IS NOT NULL;
CREATE INDEX states_open ON states (attempt_run) WHERE attempt_run IS NOT NULL;
CREATE INDEX states_offered ON states (id) WHERE peer IS NOT NULL;
CREATE INDEX states_flushed ON states (flushed) WHERE flushed IS NOT NULL AND expires_at IS NOT NULL;

-- The full response body, if the state has it truncated.
CREATE TABLE payloads (id BLOB NOT NULL PRIMARY KEY, body BLOB NOT NULL) STRICT;

-- Jobs that were handed off, or that were adopted and have expired.
CREATE TABLE tombstones (id BLOB PRIMARY KEY, moves INTEGER NOT NULL, expires_at INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE INDEX tombstones_by_expiry ON tombstones (expires_at);

CREATE TABLE pins (key_hash BLOB PRIMARY KEY, region TEXT NOT NULL, expires_at INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE INDEX pins_by_expiry ON pins (expires_at);

CREATE TABLE ledger (sequence INTEGER PRIMARY KEY, id BLOB NOT NULL, record BLOB NOT NULL) STRICT;

CREATE TABLE overrides (host TEXT PRIMARY KEY, record BLOB NOT NULL) STRICT, WITHOUT ROWID;

-- The store's only row of metadata.
CREATE TABLE meta (
    id            INTEGER PRIMARY KEY CHECK (id = 1),
    identity      INTEGER NOT NULL,
    last_sequence INTEGER NOT NULL,
    ledger_cut    INTEGER NOT NULL -- the end of the ledger batch that is being flushed, or 0
) STRICT;
INSERT INTO meta VALUES (1, random() | 1, 0, 0);
