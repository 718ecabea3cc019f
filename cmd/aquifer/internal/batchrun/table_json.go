package batchrun

import (
	"bufio"
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
)

// maxTableBytes bounds a file's first value, which may be the whole table.
const maxTableBytes = 256 << 20

// jsonReader reads objects as rows: from lines, from an array, or from one object that holds the whole table.
type jsonReader struct {
	values  *textfile.Values
	wanted  string // a column that each row should have
	limit   int    // of a row, in bytes
	names   []string
	indexes map[string]int // of names
	count   int
	queued  [][]member // the next rows of an object that holds a table
	nested  bool       // the file so far is one object whose members all look like columns
}

func newJSONReader(text *bufio.Reader, wanted string, limit int) *jsonReader {
	values := textfile.NewValues(textfile.FromPython(text), max(limit, maxTableBytes))
	return &jsonReader{values: values, wanted: wanted, limit: limit, indexes: make(map[string]int)}
}

func (r *jsonReader) columns() []string { return r.names }
func (r *jsonReader) notes() []string   { return nil }

func (r *jsonReader) next() (row []cell, line int, err error) {
	for r.count++; len(r.queued) == 0; {
		text, err := r.values.Next()
		if errors.Is(err, io.EOF) && r.nested { // pandas writes that for an index of text
			return nil, 1, errors.New(`the file must have an object for each row; pandas writes that with orient="records"`)
		} else if err != nil {
			return nil, r.count, err
		}
		if len(bytes.TrimSpace(text)) == 0 {
			r.count++
			continue
		}
		object, err := membersOf(text)
		if errors.Is(err, errNoObject) {
			return nil, r.count, badLineError{fmt.Errorf("a row must be a JSON object, got %.32q", text)}
		} else if err != nil {
			return nil, r.count, badLineError{explainJSON(err)}
		}
		r.values.SetLimit(r.limit)
		if r.queued = r.rowsOf(object); len(r.queued) == 1 && len(text) > r.limit {
			return nil, r.count, fmt.Errorf("a row must have at most %d bytes, got %d", r.limit, len(text))
		}
		r.nested = r.count == 1 && len(r.queued) == 1 && !slices.ContainsFunc(r.queued[0], isSingleValue)
	}
	for _, m := range r.queued[0] {
		i, known := r.indexes[m.name]
		if !known {
			i = len(r.names)
			r.names, r.indexes[m.name] = append(r.names, m.name), i
		}
		row = append(row, make([]cell, max(i+1-len(row), 0))...)
		_ = m.value.Compact() // it is valid
		row[i] = cell(m.value)
	}
	r.queued = r.queued[1:]
	return row, r.count, nil
}

func isSingleValue(m member) bool {
	values, _ := membersOf(m.value) // only an object has any
	return len(values) < 2
}

// rowsOf returns the rows of an object that holds a table, such as {"data": [...]}. Any other object is one row.
func (r *jsonReader) rowsOf(object []member) [][]member {
	if rows := transpose(object); rows != nil {
		return rows
	}
	isRow := func(members []member) bool {
		return slices.ContainsFunc(members, func(m member) bool {
			return m.name == messagesField || textfile.ColumnIndex([]string{m.name}, r.wanted) == 0
		})
	}
	if isRow(object) {
		return [][]member{object}
	}
	for _, m := range object {
		if rows := objectsOf(m.value); len(rows) > 0 && isRow(rows[0]) {
			return rows
		}
	}
	return [][]member{object}
}

// objectsOf returns the elements of an array of objects, or nil.
func objectsOf(array jsontext.Value) (objects [][]member) {
	var elements []jsontext.Value
	_ = json.Unmarshal(array, &elements) // then there are none
	for _, element := range elements {
		object, err := membersOf(element)
		if err != nil {
			return nil
		}
		objects = append(objects, object)
	}
	return objects
}

// transpose returns the rows of {"column": {"0": value, ...}, ...}, which pandas writes by default. For another object it returns nil.
func transpose(columns []member) (rows [][]member) {
	for n, column := range columns {
		values, err := membersOf(column.value)
		if n == 0 {
			rows = make([][]member, len(values))
		}
		if err != nil || len(values) == 0 || len(values) != len(rows) {
			return nil
		}
		for i, v := range values {
			if _, err := strconv.Atoi(v.name); err != nil {
				return nil
			}
			rows[i] = append(rows[i], member{column.name, v.value})
		}
	}
	return rows
}

// jsonWriter writes an object on each line. With array set, it puts them into an array.
type jsonWriter struct {
	w       io.Writer
	columns []string
	array   bool
	started bool
}

func (j *jsonWriter) write(row []cell, _ int) error {
	var members []member
	for i, value := range row {
		if value != "" {
			members = append(members, member{j.columns[i], []byte(value)})
		}
	}
	layout := "%s\n"
	if j.array && j.started {
		layout = ",\n%s"
	} else if j.array {
		layout = "[\n%s"
	}
	j.started = true
	_, err := fmt.Fprintf(j.w, layout, objectOf(members))
	return err
}

func (j *jsonWriter) finish() (err error) {
	if j.array { // an output has at least one row
		_, err = io.WriteString(j.w, "\n]\n")
	}
	return err
}
