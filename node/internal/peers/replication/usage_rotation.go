package replication

import (
	"context"
	"slices"
	"strconv"

	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/usage"
)

// staleUsageScript takes a day, a writer and a key's prefix. It returns the ID and the value of each row without that prefix.
const staleUsageScript = `
local rows, reply = call('HGETALL', prefix .. 'usage:' .. ARGV[3] .. ':' .. ARGV[4]), {}
for i = 1, #rows, 2 do
  if rows[i + 1]:sub(1, #ARGV[5]) ~= ARGV[5] then
    reply[#reply + 1] = rows[i]
    reply[#reply + 1] = rows[i + 1]
  end
end
return reply
`

// replaceUsageScript takes a day, a writer, and a row's ID, old value and new value. It leaves a row that has changed meanwhile.
const replaceUsageScript = `
local rows = prefix .. 'usage:' .. ARGV[3] .. ':' .. ARGV[4]
if call('HGET', rows, ARGV[5]) == ARGV[6] then call('HSET', rows, ARGV[5], ARGV[7]) end
return 1
`

// ReencryptUsage implements usage.Copies. It does nothing unless the keys are being rotated.
func (r *Valkey) ReencryptUsage(ctx context.Context, first, last usage.Day) error {
	if len(r.codec.ring) < 2 {
		return nil
	}
	versions, err := r.UsageVersions(ctx, first, last)
	for day, writers := range versions {
		for writer := range writers {
			if err := r.reencryptRows(ctx, strconv.Itoa(int(day)), decimal(writer)); err != nil {
				return err
			}
		}
	}
	return err
}

func (r *Valkey) reencryptRows(ctx context.Context, day, writer string) error {
	ring := r.codec.ring
	stale, err := r.texts(ctx, r.scripts.staleUsage, day, writer, ring.Prefix())
	for pair := range slices.Chunk(stale, 2) {
		id, old := pair[0], pair[1]
		row, err := ring.Open([]byte(writer), usageField, []byte(old))
		if err != nil {
			continue // its key was retired earlier
		}
		sealed, err := ring.Seal([]byte(writer), usageField, row)
		if err != nil {
			return err
		}
		if _, err := r.run(ctx, r.scripts.replaceUsage, day, writer, id, old, string(sealed)); err != nil {
			return err
		}
	}
	return err
}
