package keylookup

import (
	"bytes"
	"compress/flate"
	"encoding/base64"
	"errors"
	"io"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// tenant is a job.Key.Tenant, which the stores keep in their digests, or the hash of an order key.
type tenant uint64

func tenantOf(key job.Key) tenant { return tenant(key.Tenant()) }

// A filter of this size has 0.1% false positives with 100,000 tenants, and 8% with 400,000. Both constants are part of the protocol.
const (
	filterBytes  = 256 << 10
	filterHashes = 4
)

// filter is a Bloom filter of tenants. Its size is fixed, so that any two can be merged.
type filter []byte

func newFilter() filter { return make(filter, filterBytes) }

// bit returns the position of a tenant's i-th bit.
func (t tenant) bit(i int) (index int, mask byte) {
	n := (uint64(t) + uint64(i)*(uint64(t)>>32|1)) % (8 * filterBytes)
	return int(n / 8), 1 << (n % 8)
}

func (f filter) add(tenants ...tenant) {
	for _, t := range tenants {
		for i := range filterHashes {
			index, mask := t.bit(i)
			f[index] |= mask
		}
	}
}

func (f filter) has(t tenant) bool {
	for i := range filterHashes {
		if index, mask := t.bit(i); f[index]&mask == 0 {
			return false
		}
	}
	return true
}

func (f filter) merge(other filter) {
	for i, b := range other {
		f[i] |= b
	}
}

func (f filter) intersect(other filter) {
	for i, b := range other {
		f[i] &= b
	}
}

// MarshalText compresses the filter, which is mostly empty. Each peer fetches it again whenever tenants have left it.
func (f filter) MarshalText() ([]byte, error) {
	var packed bytes.Buffer
	w, err := flate.NewWriter(&packed, flate.BestSpeed)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(f)
	err = errors.Join(err, w.Close())
	return base64.StdEncoding.AppendEncode(nil, packed.Bytes()), err
}

// UnmarshalText reads what MarshalText wrote.
func (f *filter) UnmarshalText(text []byte) error {
	*f = newFilter()
	_, err := io.ReadFull(flate.NewReader(base64.NewDecoder(base64.StdEncoding, bytes.NewReader(text))), *f)
	return err
}
