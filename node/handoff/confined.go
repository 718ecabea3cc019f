package handoff

import (
	"math/big"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// confinedHeader is a hexadecimal number whose bit i is job.Request.Confined of a batch's job i. v0.10.0 sends it in place of
// the field.
const confinedHeader = "X-Aqueduct-Confined-Jobs"

func restoreConfined(work []store.Handed, header string) {
	if bits, ok := new(big.Int).SetString(header, 16); ok {
		for i, h := range work {
			h.Job.Request.Confined = bits.Bit(i) == 1
		}
	}
}
