package replication

import (
	"strings"

	keys "github.com/aquifer-fleet/aquifer/internal/keyring"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// MinKeyLength is the length of the shortest encryption key.
const MinKeyLength = 32

// keyring encrypts the fields of copies. Without keys it stores them as they are.
type keyring struct{ ring keys.Ring }

func newKeyring(secrets []string) keyring { return keyring{keys.New(secrets)} }

// keyID identifies the key that encrypts. It is empty without keys.
func (k keyring) keyID() string {
	if len(k.ring) == 0 {
		return ""
	}
	return k.ring.ID(0)
}

// keyIDs lists the IDs of all keys, separated by commas.
func (k keyring) keyIDs() string {
	ids := make([]string, len(k.ring))
	for i := range ids {
		ids[i] = k.ring.ID(i)
	}
	return strings.Join(ids, ",")
}

// seal returns the stored form of a field of a job's copy.
func (k keyring) seal(id job.ID, field string, plain []byte) ([]byte, error) {
	return k.ring.Seal(id[:], field, plain)
}

// open reverses seal.
func (k keyring) open(id job.ID, field string, stored []byte) ([]byte, error) {
	return k.ring.Open(id[:], field, stored)
}
