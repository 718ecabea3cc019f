package targets

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
)

// A node publishes its fleetTotals in the replicated table under their digest, and its reports carry only that digest.
// Nodes with the same file share the records, and those with different files never overwrite each other's.

const (
	totalsKind fleetstate.Kind = "totals"
	// totalsTTL removes the totals that no node has any more. A node publishes its own again when they have expired.
	totalsTTL = 24 * time.Hour
	// totalsPartBytes is the size of one record, which must fit into a message of the table.
	totalsPartBytes = 128 << 10
)

func (f *fleetTotals) encode() []byte {
	sorted, _ := cbor.CoreDetEncOptions().EncMode() // these options are valid
	encoded, _ := sorted.Marshal(f)                 // and numbers always encode
	return encoded
}

func digestOf(encoded []byte) string {
	sum := sha256.Sum256(encoded)
	return hex.EncodeToString(sum[:16])
}

func partKey(digest string, index int) string { return fmt.Sprint(digest, "/", index) }

// publish writes the totals to the table, unless it has them.
func (f *fleetTotals) publish(table *fleetstate.Table) {
	if _, published := table.Get(totalsKind, partKey(f.digest, 0)); published {
		return
	}
	var parts []fleetstate.Record
	expires := table.Now().Add(totalsTTL).UnixMilli()
	for part := range slices.Chunk(f.encode(), totalsPartBytes) {
		parts = append(parts, fleetstate.Record{
			Kind: totalsKind, Key: partKey(f.digest, len(parts)), Scope: fanout.Fleet, Expires: expires, Value: part,
		})
	}
	table.Put(parts...)
}

// publishedTotals returns the totals with a digest, or nil until the table has all their parts.
func publishedTotals(table *fleetstate.Table, digest string) *fleetTotals {
	var encoded []byte
	for i := 0; ; i++ {
		part, found := table.Get(totalsKind, partKey(digest, i))
		if !found {
			break
		}
		encoded = append(encoded, part.Value...)
	}
	totals := &fleetTotals{digest: digest}
	if digestOf(encoded) != digest || cbor.Unmarshal(encoded, totals) != nil {
		return nil
	}
	return totals
}
