package batchrun

import (
	"fmt"
	"slices"
)

// Earlier releases made other requests of some rows: they sent a workbook's numbers without their formats, and v0.4.0 sent the
// apostrophes of a CSV output. Such a row keeps the answer that was paid for.

// formerRequest returns the request that an earlier release made of the current row, or nil if it cannot differ.
func (s *tableSource) formerRequest(row []cell) *request {
	var former []cell
	switch table := s.table.(type) {
	case *workbookReader:
		former = table.stored
	case *csvReader:
		former = table.escaped(row)
	}
	if former == nil {
		return nil
	}
	body, _ := s.body(former) // the row has been checked
	_, endpoint := s.describe()
	k := keyOf(endpoint, body)
	repeat := s.formerCounts[k]
	s.formerCounts[k]++
	if slices.Equal(former, row) { // only its occurrence may differ, so keep the spool small
		body = nil
	}
	return &request{Key: k.occurrence(repeat).String(), Body: body, Row: former, Repeat: repeat}
}

// reuseFormer gives each row without a result that of its former request.
func reuseFormer(in *input, j *journal, note func(string)) error {
	if len(j.others) == 0 {
		return nil
	}
	reused := 0
	err := in.each(func(r request) error {
		if r.Former == nil || j.has(r.Key) || r.lackedMerged() {
			return nil
		}
		former, err := j.findEquivalent(*r.Former)
		if err != nil || !j.hasFormer(former) {
			return err
		}
		reused++
		return j.copyResult(former, r.Key)
	})
	if reused > 0 && in.isWorkbook() {
		note(fmt.Sprintf("an earlier run sent numbers without their formats in %d of the rows, such as 45366 for a date; "+
			"their answers are kept, so delete the output to send all rows again", reused))
	}
	return err
}

func (in *input) isWorkbook() (ok bool) {
	if table, isTable := in.format.(*tableFormat); isTable {
		_, ok = table.source.(*workbookReader)
	}
	return ok
}

// hasFormer reports whether an earlier release may have stored a result under a key.
func (j *journal) hasFormer(k key) bool {
	return j.has(k.String()) && j.offsetOf(k) < j.formattedFrom
}

// markFormatted records that the results from here on are for formatted numbers. A row whose format changes later is then sent again.
func (j *journal) markFormatted(in *input) (err error) {
	if in.isWorkbook() && j.formattedFrom == unmarked {
		j.formattedFrom, err = j.append(annotation{Formatted: true})
	}
	return err
}
