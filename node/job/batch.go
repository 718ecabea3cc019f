package job

import (
	"bytes"
	"encoding/json/jsontext"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

// MaxBatchJobs is the largest number of jobs in a batch.
const MaxBatchJobs = 1000

// SplitBatch returns the JSON of each job in a batch, which has the form {"jobs": [...]}. It does not validate the jobs. Every error
// is a fault of kind Invalid. The result does not retain body.
func SplitBatch(body []byte) (jobs [][]byte, err error) {
	err = eachMember(body, func(name string, v jsontext.Value) (err error) {
		switch {
		case name != "jobs":
			return fault.New(fault.Invalid, `a batch must have only the field "jobs", got %.64q`, name)
		case v.Kind() != '[':
			return wrongType(name, "an array", v)
		}
		jobs, err = splitArray(v)
		return err
	})
	if err == nil && len(jobs) == 0 {
		err = fault.New(fault.Invalid, "jobs must have 1 to %d jobs, got none", MaxBatchJobs)
	}
	return jobs, err
}

func splitArray(array jsontext.Value) (jobs [][]byte, err error) {
	dec := jsontext.NewDecoder(bytes.NewBuffer(array), jsontext.AllowDuplicateNames(true))
	if _, err := dec.ReadToken(); err != nil {
		return nil, err
	}
	count := 0
	for ; dec.PeekKind() != ']'; count++ {
		v, err := dec.ReadValue()
		if err != nil {
			return nil, err
		}
		if count < MaxBatchJobs {
			jobs = append(jobs, v.Clone())
		}
	}
	if count > MaxBatchJobs {
		return nil, fault.New(fault.Invalid, "jobs must have 1 to %d jobs, got %d", MaxBatchJobs, count)
	}
	return jobs, nil
}
