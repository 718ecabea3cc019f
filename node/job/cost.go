package job

import (
	"encoding/json/jsontext"
	"fmt"
	"strconv"
)

// The bounds of a request's cost.
const (
	MinCost = 0.001
	MaxCost = 1_000_000_000
)

// costValue accepts a number from MinCost to MaxCost.
func costValue(v jsontext.Value) (float64, error) {
	cost, err := strconv.ParseFloat(string(unquoted(v)), 64)
	if err != nil || cost < MinCost || cost > MaxCost {
		return 0, wrongType("cost", fmt.Sprintf("a number from %v to %d", MinCost, MaxCost), v)
	}
	return cost, nil
}
