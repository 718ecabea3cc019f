package holder

import (
	"errors"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// pageCopies and pageBytes bound a page of copies. One copy may be larger.
	pageCopies = 512
	pageBytes  = 1 << 20
	// pageIDs bounds a page of job IDs.
	pageIDs = 2048
)

// listing is a list of a ward that is read in pages. Its values are sent to peers.
type listing uint8

const (
	inboxWork listing = iota + 1
	inboxFinished
	heldIDs
	takenList
	// Only a takeover reads these.
	allWork
	allFinished
)

// page is a part of a listing. Next is the ID after which the next page starts, or zero after the last page.
type page struct {
	Rows     []replication.Row     `cbor:"1,keyasint,omitempty"`
	Versions []replication.Version `cbor:"2,keyasint,omitempty"`
	Next     job.ID                `cbor:"3,keyasint,omitzero"`
}

// selects reports whether a copy is in a listing.
func (l listing) selects(r *record, e *entry) bool {
	switch l {
	case inboxWork, inboxFinished:
		return r.inInbox(e) && e.finished() == (l == inboxFinished)
	case allWork, allFinished:
		return e.finished() == (l == allFinished)
	case heldIDs:
		return !r.inInbox(e)
	default:
		return false
	}
}

// readPage returns the page of a listing that follows a job ID.
func readPage(db *database, w *ward, l listing, after job.ID) (p page, _ error) {
	kind, r, size := kindEntry, w.record.Load(), 0
	if l == takenList {
		kind = kindTaken
	}
	err := db.each(kind, w.id, after, func(id job.ID, value []byte) (more bool, err error) {
		var e entry
		if l == takenList {
			err = cbor.Unmarshal(value, &e.Moves)
		} else if err = cbor.Unmarshal(value, &e); err != nil || !l.selects(r, &e) {
			return true, err
		}
		if l == takenList || l == heldIDs {
			p.Versions = append(p.Versions, replication.Version{ID: id, Moves: e.Moves})
		} else {
			var row replication.Row
			row, err = readRow(db, w.id, id, &e, true)
			p.Rows, size = append(p.Rows, row), size+int(e.bytes())
		}
		if len(p.Versions) == pageIDs || len(p.Rows) == pageCopies || size >= pageBytes {
			p.Next = id
		}
		return p.Next.IsZero(), err
	})
	return p, err
}

func readRow(db *database, node string, id job.ID, e *entry, withPayload bool) (replication.Row, error) {
	row := replication.Row{ID: id, Moves: e.Moves}
	var errs [3]error
	row.Job, errs[0] = db.get(keyOf(kindJob, node, id))
	row.State, errs[1] = db.get(keyOf(kindState, node, id))
	if withPayload && e.Sizes[2] > 0 {
		row.Payload, errs[2] = db.get(keyOf(kindPayload, node, id))
	}
	return row, errors.Join(errs[:]...)
}

// page is readPage. An unknown ward has empty lists.
func (s *copyStore) page(node string, l listing, after job.ID) (p page, _ error) {
	err := s.use(func(db *database) (err error) {
		if w := s.ward(node); w != nil {
			p, err = readPage(db, w, l, after)
		}
		return err
	})
	return p, err
}

// query asks for copies without their payloads: by ID, and by an idempotency key unless that is "".
type query struct {
	IDs []job.ID `cbor:"1,keyasint,omitempty"`
	Key string   `cbor:"2,keyasint,omitzero"`
	// OnlyStates leaves out the jobs.
	OnlyStates bool `cbor:"3,keyasint,omitzero"`
}

// answer is the response to a query.
type answer struct {
	Rows []replication.Row `cbor:"1,keyasint,omitempty"`
	// Taken holds those of the IDs that are on the taken list.
	Taken []job.ID `cbor:"2,keyasint,omitempty"`
	// Current means that the copies show all that the ward has done.
	Current bool `cbor:"3,keyasint,omitzero"`
}

func (s *copyStore) find(node string, q query) (a answer, _ error) {
	err := s.use(func(db *database) error {
		ids := q.IDs
		if q.Key != "" {
			owner, err := readOwner(db, node, q.Key)
			if err != nil || owner.IsZero() {
				return err
			}
			ids = []job.ID{owner}
		}
		for _, id := range ids {
			if err := a.add(db, node, id, q.OnlyStates); err != nil {
				return err
			}
		}
		return nil
	})
	return a, err
}

func (a *answer) add(db *database, node string, id job.ID, onlyState bool) error {
	mark, err := db.get(keyOf(kindTaken, node, id))
	if err != nil {
		return err
	}
	if mark != nil {
		a.Taken = append(a.Taken, id)
	}
	e, err := readEntry(db, node, id)
	if e == nil || (e.finished() && e.ExpiresAt <= time.Now().UnixMilli()) {
		return err
	}
	row, err := readRow(db, node, id, e, false)
	if onlyState {
		row.Job = nil
	}
	if row.State != nil { // otherwise the copy has just been deleted
		a.Rows = append(a.Rows, row)
	}
	return err
}
