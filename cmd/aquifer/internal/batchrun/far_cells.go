package batchrun

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/xuri/excelize/v2"
)

// The library fills each row with cells up to its last one, of about 150 bytes each. A cell in column XFD thus costs
// its row 2.5 MB.
const (
	// maxGap is how many columns may be missing before the empty cells at the end of a row.
	maxGap = 16
	// The library may fill freeArea cells, and areaPerCell more for each cell that the file has.
	freeArea    = 16 << 20
	areaPerCell = 64
)

var errFarValue = errors.New("the values must form one table")

// sheetPart returns the name and the XML of a sheet's part of the archive.
func sheetPart(book *excelize.File, sheet string) (name string, content []byte) {
	parts := make(map[string][]byte)
	var links struct {
		Relationship []struct {
			ID     string `xml:"Id,attr"`
			Target string `xml:",attr"`
		}
	}
	for name, content := range book.Pkg.Range {
		parts[name.(string)], _ = content.([]byte)
		if strings.HasSuffix(name.(string), "workbook.xml.rels") {
			_ = xml.Unmarshal(parts[name.(string)], &links) // the library has read it
		}
	}
	for _, s := range book.WorkBook.Sheets.Sheet {
		for _, link := range links.Relationship {
			if s.Name == sheet && s.ID == link.ID {
				name = path.Join("xl", strings.TrimPrefix(link.Target, "/xl"))
			}
		}
	}
	return name, parts[name]
}

// dropFarCells removes the empty cells that follow a row's values after a gap. It returns an error if the gaps before
// far values would not fit into memory. unwritable is the same for an output whose columns follow the farthest value.
func dropFarCells(book *excelize.File, sheet string) (unwritable, _ error) {
	name, content := sheetPart(book, sheet)
	var (
		kept               []byte // content[:copied], without those cells
		copied, cut        int64  // cut is where they start in the current row, or 0
		rows, cells        int
		filled, reach      int // the cells of all rows up to their last values, and those of the current row
		line, column, wide int
		farthest           string
	)
	for d := xml.NewDecoder(bytes.NewReader(content)); ; {
		at := d.InputOffset()
		token, err := d.RawToken()
		if err != nil { // the library reports a damaged sheet
			break
		}
		if end, ok := token.(xml.EndElement); ok && end.Name.Local == "row" && cut > 0 {
			kept = append(kept, content[copied:cut]...)
			copied, cut = at, 0
		}
		switch start, _ := token.(xml.StartElement); start.Name.Local {
		case "row":
			rows++
			line, column, reach = line+1, 0, 0
		case "c":
			cells++
			previous := column
			if column, line = positionOf(start, column+1, line); cut == 0 && column-previous > maxGap {
				cut = at
			}
		case "v", "f", "is":
			filled += max(column-reach, 0)
			reach = max(reach, column)
			if cut = 0; column > wide {
				wide = column
				farthest, _ = excelize.CoordinatesToCellName(column, line)
			}
		}
	}
	most := freeArea + areaPerCell*cells
	if filled > most {
		return nil, fmt.Errorf("%w, got values as far as %s; move them beside the others", errFarValue, farthest)
	}
	if rows*wide > most {
		unwritable = invalid("an .xlsx output must span at most %d cells, got %d rows and a value in %s; "+
			"move that beside the others, or name a CSV file", most, rows, farthest)
	}
	if copied > 0 {
		book.Pkg.Store(name, append(kept, content[copied:]...))
	}
	return unwritable, nil
}

// positionOf returns the position that a cell states, or else the given one.
func positionOf(cell xml.StartElement, column, line int) (_, _ int) {
	for _, attr := range cell.Attr {
		if attr.Name.Local == "r" {
			column, line, _ = excelize.CellNameToCoordinates(attr.Value) // the library reports an invalid name
		}
	}
	return column, line
}
