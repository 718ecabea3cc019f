package batchrun

import (
	"bufio"
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
)

// cell is the JSON text of a field, so that a number stays a number in any format. It is "" for a field that the row lacks.
type cell string

const nullCell cell = "null"

func textCell(text string) cell {
	quoted, _ := jsontext.AppendQuote(nil, text) // invalid UTF-8 is replaced
	return cell(quoted)
}

func (c cell) isString() bool { return strings.HasPrefix(string(c), `"`) }

// text returns the cell as a prompt or a CSV file shows it.
func (c cell) text() string {
	switch {
	case c == nullCell:
		return ""
	case c.isString():
		text, _ := jsontext.AppendUnquote(nil, []byte(c))
		return string(text)
	}
	return string(c)
}

func (c cell) isBlank() bool { return strings.TrimSpace(c.text()) == "" }

// cellAt returns a cell of a row, which may be shorter than its table.
func cellAt(row []cell, i int) cell {
	if i < 0 || i >= len(row) {
		return ""
	}
	return row[i]
}

// tableReader reads the rows of a CSV file, a JSON file or a workbook.
type tableReader interface {
	// columns returns the names so far. A JSON file adds those of each row.
	columns() []string
	// next returns a row and its line number. It returns io.EOF at the end, and a badLineError if it can go on.
	next() (row []cell, line int, err error)
	// notes describes how the file was read, where another reading is possible. Each text follows the file's name.
	notes() []string
}

// tableWriter writes the rows of an output. line is a row's line number in the input.
type tableWriter interface {
	write(row []cell, line int) error
	finish() error
}

// fileKind is the format of a table, as messages name it.
type fileKind string

const (
	csvFile      fileKind = "CSV"
	linesFile    fileKind = "JSON lines"
	arrayFile    fileKind = "JSON"
	workbookFile fileKind = "an Excel workbook"
	parquetFile  fileKind = "Parquet"
)

// kindOfName returns the format that a file's name promises, or "".
func kindOfName(path string) fileKind {
	return map[string]fileKind{
		".csv": csvFile, ".tsv": csvFile, ".jsonl": linesFile, ".ndjson": linesFile, ".json": arrayFile,
		".xlsx": workbookFile, ".parquet": parquetFile,
	}[strings.ToLower(filepath.Ext(path))]
}

func startsWith(file *bufio.Reader, magic string) bool {
	head, _ := file.Peek(len(magic)) // the first read returns the error again
	return bytes.Equal(head, []byte(magic))
}

func isWorkbook(file *bufio.Reader) bool { return startsWith(file, "PK\x03\x04") }

// jsonStart matches the start of a JSON file, and not that of a CSV header such as [id],text.
var jsonStart = regexp.MustCompile(`^\s*(\{\s*["}]|\[\s*[{"\[\]])`)

// openTable recognizes a table by its content, because v0.4.0 wrote CSV under any name. The header is the first row that has the
// given columns.
func openTable(file *bufio.Reader, encoding textfile.Encoding, columns []string, limit int) (tableReader, error) {
	if isWorkbook(file) {
		return newWorkbookReader(file, columns)
	}
	text, err := textfile.NewStrictReader(file, encoding)
	if err != nil {
		return nil, err
	}
	head, _ := text.Peek(4096)
	if jsonStart.Match(head) {
		return newJSONReader(text, columns[0], limit), nil
	}
	first, rest, _ := strings.Cut(string(head), "\n")
	table, err := newCSVReader(text, columns, limit)
	if err != nil && strings.IndexAny(first, "#/`") == 0 && jsonStart.MatchString(rest) {
		err = fmt.Errorf("a JSON file must start with its first row, got %.32q", first)
	}
	return table, err
}

// member is a member of a JSON object.
type member struct {
	name  string
	value jsontext.Value
}

var errNoObject = errors.New("the value is not an object")

// membersOf returns the members of an object in their order.
func membersOf(object []byte) (members []member, err error) {
	dec := jsontext.NewDecoder(bytes.NewBuffer(object))
	if start, err := dec.ReadToken(); err != nil {
		return nil, err
	} else if start.Kind() != '{' {
		return nil, errNoObject
	}
	for {
		token, err := dec.ReadToken()
		if err != nil {
			return nil, err
		}
		if token.Kind() == '}' {
			break
		}
		name := token.String()
		value, err := dec.ReadValue()
		if err != nil {
			return nil, err
		}
		members = append(members, member{name, value.Clone()})
	}
	if _, err := dec.ReadToken(); !errors.Is(err, io.EOF) {
		return nil, errors.New("the object must end its line, got more text")
	}
	return members, nil
}

// valueOf returns the value of a member, or nil.
func valueOf(members []member, name string) jsontext.Value {
	for _, m := range members {
		if m.name == name {
			return m.value
		}
	}
	return nil
}

func objectOf(members []member) jsontext.Value {
	object := []byte{'{'}
	for i, m := range members {
		if i > 0 {
			object = append(object, ',')
		}
		object = append(append(append(object, textCell(m.name)...), ':'), m.value...)
	}
	return append(object, '}')
}
