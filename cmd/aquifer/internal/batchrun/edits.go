package batchrun

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The journal has two kinds of edits. A corrected answer belongs to its request, and is stored under the request's key. A column that
// the user has added belongs to the row, so it is stored under a hash of the row's input fields, and stays when the prompt changes.

// editsOf returns the cells that the user has written under a key, or nil.
func (j *journal) editsOf(k key) (record, error) {
	offset, ok := j.edits[k]
	if !ok {
		return nil, nil //nolint:nilnil // a nil map is empty
	}
	e, err := j.entryAt(offset)
	return e.Cells, err
}

// setEdits replaces the cells under a key.
func (j *journal) setEdits(k key, cells record) error {
	if stored, err := j.editsOf(k); err != nil || maps.Equal(stored, cells) {
		return err
	}
	offset, err := j.append(annotation{Edited: k.String(), Cells: cells})
	if err == nil {
		j.edits[k] = offset
	}
	return err
}

// importAnswerEdits stores the cells of an answer that differ from its result. A cell that was cleared gets the result again.
func (f *tableFormat) importAnswerEdits(m *importer, id string, r record) error {
	k, ok := parseKey(id)
	if !ok || !m.edited {
		return nil
	}
	var result completion
	if m.journal.has(id) {
		stored, err := m.journal.get(id)
		if err != nil {
			return err
		}
		result = completionIn(stored)
	}
	written, _ := f.answerCells(result)
	edits := make(record)
	for i, name := range f.answerColumns() {
		if !r[name].isBlank() && plainText(r[name]) != plainText(written[i]) {
			edits[name] = r[name]
		}
	}
	return m.journal.setEdits(k, edits)
}

// plainText returns the text of a cell without the differences that reading a file makes.
func plainText(c cell) string {
	return strings.TrimSpace(strings.ReplaceAll(strings.ReplaceAll(c.text(), "\r\n", "\n"), "\r", "\n"))
}

// importRowEdits stores the cells of the user's columns.
func (f *tableFormat) importRowEdits(m *importer, rows *rowMatcher, id string, r record) error {
	if len(f.added) == 0 {
		return nil
	}
	if rows.byRequest == nil {
		if err := rows.index(m.input); err != nil {
			return err
		}
	}
	edits := make(record)
	for _, name := range f.added {
		if !r[name].isBlank() {
			edits[name] = r[name]
		}
	}
	k := rows.match(id, r)
	if len(edits) == 0 && id == "" && r[errorColumn+f.suffix].isBlank() { // a workbook keeps the rows past Options.Limit, without edits
		return nil
	}
	return m.journal.setEdits(k, edits)
}

// rowMatcher finds the input's row for a row of the previous output, which the user may have sorted.
type rowMatcher struct {
	columns           []string       // of the input
	compared          []string       // those that the previous output has too
	byFields          map[key]key    // from the key of a row's compared fields to that of all
	inInput, inOutput map[key]uint32 // how often each hash has occurred
	byRequest         map[string]rowID
}

// newRowMatcher takes the columns that the last run wrote. The input may have gained others since.
func (f *tableFormat) newRowMatcher(written []string) *rowMatcher {
	earlier := written[:max(slices.Index(written, answerColumn+f.suffix), 0)]
	compared := slices.DeleteFunc(slices.Clone(f.input), func(name string) bool { return !slices.Contains(earlier, name) })
	if len(compared) < max(len(earlier), 1) { // it may be another table
		compared = f.input
	}
	return &rowMatcher{columns: f.input, compared: compared}
}

// rowID is the hash of a row's input fields, and the key of its occurrence.
type rowID struct{ hash, key key }

func identify(r record, columns []string, counts map[key]uint32) rowID {
	h := sha256.New()
	for _, name := range columns {
		if text := plainText(r[name]); text != "" {
			fmt.Fprintf(h, "%q%q", name, text)
		}
	}
	hash := key(h.Sum(nil))
	counts[hash]++
	return rowID{hash, hash.repeat(counts[hash])}
}

// index sets in.rows. Only a run whose output has columns of the user needs them.
func (m *rowMatcher) index(in *input) error {
	m.inInput, m.inOutput, m.byRequest = make(map[key]uint32), make(map[key]uint32), make(map[string]rowID)
	m.byFields = make(map[key]key)
	counts, formerCounts := make(map[key]uint32), make(map[key]uint32)
	return in.each(func(r request) error {
		row := recordOf(m.columns, r.Row)
		id, whole := identify(row, m.compared, m.inInput), identify(row, m.columns, counts)
		in.rows, m.byFields[id.key] = append(in.rows, whole.key), whole.key
		if former := r.Former; former != nil { // an earlier release may have written the output
			m.byRequest[former.Key] = cmp.Or(m.byRequest[former.Key], id)
			fields := identify(recordOf(m.columns, former.Row), m.compared, formerCounts).key
			m.byFields[fields] = cmp.Or(m.byFields[fields], whole.key)
		}
		if r.Key != "" {
			m.byRequest[r.Key] = id
		}
		return nil
	})
}

// match returns the key of a row. The request decides among equal rows, and for a row whose other fields have changed, as when a
// spreadsheet has saved 007 as 7.
func (m *rowMatcher) match(request string, r record) key {
	id := identify(r, m.compared, m.inOutput)
	if same, ok := m.byRequest[request]; ok && (same.hash == id.hash || m.inInput[id.hash] == 0) {
		id = same
	}
	return cmp.Or(m.byFields[id.key], id.key)
}
