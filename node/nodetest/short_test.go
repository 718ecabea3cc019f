package nodetest_test

import "testing"

// unlessShort returns the full size of a scenario, or the short one under -short, which make race uses.
func unlessShort(full, short int) int {
	if testing.Short() {
		return short
	}
	return full
}
