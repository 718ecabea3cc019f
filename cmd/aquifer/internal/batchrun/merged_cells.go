package batchrun

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/xuri/excelize/v2"
)

// merge is the first column of a merged range. Its other columns stay empty, or a heading across the table would become a request.
type merge struct {
	column, lastLine int
	value            cell
}

func (r *workbookReader) readMerges() error {
	ranges, err := r.book.GetMergeCells(r.sheet, true)
	r.merges = make(map[int][]merge)
	for _, cells := range ranges {
		column, first, startErr := excelize.CellNameToCoordinates(cells.GetStartAxis())
		_, last, endErr := excelize.CellNameToCoordinates(cells.GetEndAxis())
		if cmp.Or(startErr, endErr) == nil && column <= len(r.names) {
			r.merges[first] = append(r.merges[first], merge{column: column - 1, lastLine: last})
		}
	}
	if err != nil {
		return fmt.Errorf("sheet %q: %w", r.sheet, err)
	}
	return nil
}

// fillMerged gives the current row the values that are merged into it from rows above. It reports whether the row has a value of
// its own. If not, it is empty or only the lower part of a tall row.
func (r *workbookReader) fillMerged(row []cell) (hasOwn bool) {
	r.merged = slices.DeleteFunc(r.merged, func(m merge) bool { return m.lastLine < r.line })
	for _, m := range r.merged {
		row[m.column] = nullCell // LibreOffice can keep a hidden value there
	}
	hasOwn = slices.ContainsFunc(row, func(c cell) bool { return !c.isBlank() })
	for _, m := range r.merged {
		row[m.column] = m.value
	}
	for _, m := range r.merges[r.line] {
		m.value = row[m.column]
		r.merged = append(r.merged, m)
	}
	return hasOwn
}

// lackedMerged reports whether an earlier release sent a row without one of its merged values. Its answer is then of no use.
func (r request) lackedMerged() bool {
	return !slices.EqualFunc(r.Row, r.Former.Row, func(now, former cell) bool { return now.isBlank() || !former.isBlank() })
}
