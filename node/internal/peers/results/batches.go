package results

import "iter"

// inBatches passes values to write in batches limited by batchSize and batchBytes. It stops at the first error from either.
func inBatches[T interface{ size() int }](values iter.Seq2[T, error], write func([]T) error) error {
	var list []T
	bytes := 0
	for v, err := range values {
		if err != nil {
			return err
		}
		if len(list) == batchSize || len(list) > 0 && bytes+v.size() > batchBytes {
			if err := write(list); err != nil {
				return err
			}
			list, bytes = nil, 0 // a timed-out write may still read the old slice
		}
		list, bytes = append(list, v), bytes+v.size()
	}
	if len(list) == 0 {
		return nil
	}
	return write(list)
}
