package handoff

import (
	"math/big"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// confinedHeader is a hexadecimal number whose bit i is job.Request.Confined of a batch's job i. An earlier release ignores the
// header, whereas it would reject the field.
const confinedHeader = "X-Aqueduct-Confined-Jobs"

func encodeConfined(work []store.Handed) string {
	bits := new(big.Int)
	for i, h := range work {
		if h.Job != nil && h.Job.Request.Confined {
			bits.SetBit(bits, i, 1)
		}
	}
	return bits.Text(16)
}

func restoreConfined(work []store.Handed, header string) {
	if bits, ok := new(big.Int).SetString(header, 16); ok {
		for i, h := range work {
			h.Job.Request.Confined = bits.Bit(i) == 1
		}
	}
}
