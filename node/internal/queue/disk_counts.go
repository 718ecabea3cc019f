package queue

import (
	"sort"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// rangeJobs is the number of jobs after which diskCounts begins a new range.
const rangeJobs = 64

// diskCounts counts the jobs of a tenant queue that are only on disk, in ascending ranges of sequence numbers. It estimates a
// position without a store read. The numbers alone cannot, because all queues share them.
type diskCounts []diskRange

type diskRange struct {
	last job.Order
	jobs int
}

// find returns the index of the range that contains o, or len(d).
func (d diskCounts) find(o job.Order) int {
	return sort.Search(len(d), func(i int) bool { return d[i].last >= o })
}

// with counts one more job. Jobs arrive nearly in order, so it uses the last range.
func (d diskCounts) with(o job.Order) diskCounts {
	if n := len(d); n > 0 && (d[n-1].jobs < rangeJobs || o <= d[n-1].last) {
		d[n-1] = diskRange{last: max(d[n-1].last, o), jobs: d[n-1].jobs + 1}
		return d
	}
	return append(d, diskRange{last: o, jobs: 1})
}

func (d diskCounts) remove(o job.Order) {
	if i := d.find(o); i < len(d) {
		d[i].jobs--
	}
}

// before returns the number of jobs that precede o, to within about rangeJobs.
func (d diskCounts) before(o job.Order) (jobs int) {
	for _, r := range d[:d.find(o)] {
		jobs += r.jobs
	}
	return jobs
}
