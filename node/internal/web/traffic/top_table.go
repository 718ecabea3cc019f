package traffic

import (
	"cmp"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/wire/trafficwire"
)

const (
	// A table that has tableRows rows drops all but keptRows. A past interval and a peer's report have keptRows too.
	tableRows, keptRows = 256, 32
	// maxName bounds the bytes of a row's name, which a client chooses.
	maxName = 80
)

// topTable counts requests by name, and keeps the names with the most demand. It never overstates a count. A name with a large share
// loses at most its first few requests.
type topTable struct {
	rows map[string]*trafficwire.Counts
}

// add ignores an empty name.
func (t *topTable) add(name string, counts *trafficwire.Counts) {
	if name = name[:min(len(name), maxName)]; name == "" {
		return
	}
	row := t.rows[name]
	if row == nil {
		t.makeRoom()
		row = new(trafficwire.Counts)
		t.rows[strings.Clone(name)] = row
	}
	row.Add(counts)
}

func (t *topTable) makeRoom() {
	if t.rows == nil {
		t.rows = make(map[string]*trafficwire.Counts)
	}
	if len(t.rows) < tableRows {
		return
	}
	demands := make([]float64, 0, tableRows)
	for _, row := range t.rows {
		demands = append(demands, row.Demand())
	}
	slices.Sort(demands)
	for name, row := range t.rows {
		if row.Demand() <= demands[tableRows-keptRows-1] {
			delete(t.rows, name)
		}
	}
}

// top returns the n rows with the most demand, in that order.
func (t *topTable) top(n int) []trafficwire.Row {
	rows := make([]trafficwire.Row, 0, len(t.rows))
	for name, counts := range t.rows {
		rows = append(rows, trafficwire.Row{Name: strings.ToValidUTF8(name, "?"), Counts: *counts})
	}
	return slices.Clone(topRows(rows, n))
}

// topRows sums the rows that have the same name, and returns the n with the most demand, in that order. Backend time would say
// less, because the scheduler evens it out. topRows reuses the memory of rows.
func topRows(rows []trafficwire.Row, n int) []trafficwire.Row {
	sums, index := rows[:0], make(map[string]int, len(rows))
	for _, row := range rows {
		if at, seen := index[row.Name]; seen {
			sums[at].Add(&row.Counts)
			continue
		}
		index[row.Name], sums = len(sums), append(sums, row)
	}
	slices.SortFunc(sums, func(a, b trafficwire.Row) int {
		return cmp.Or(cmp.Compare(b.Demand(), a.Demand()), cmp.Compare(b.Requests, a.Requests), cmp.Compare(a.Name, b.Name))
	})
	return sums[:min(len(sums), n)]
}
