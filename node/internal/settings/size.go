package settings

import "math/big"

// parseSize reads a size such as 10mb or "1.5 gib", in bytes.
func parseSize(text string) (*big.Rat, bool) {
	n, suffix, rest, ok := cutNumber(text)
	if !ok || rest != "" || bytesIn(suffix) == 0 {
		return nil, false
	}
	return n.Mul(n, big.NewRat(bytesIn(suffix), 1)), true
}

// bytesIn returns the size of a unit of data, or 0 for any other word. MB is 1024 KB, as in the settings named *_MB.
func bytesIn(unit string) int64 {
	switch unit {
	case "b", "byte", "bytes":
		return 1
	case "k", "kb", "ki", "kib":
		return 1 << 10
	case "m", "mb", "mi", "mib":
		return 1 << 20
	case "g", "gb", "gi", "gib":
		return 1 << 30
	case "t", "tb", "ti", "tib":
		return 1 << 40
	}
	return 0
}
