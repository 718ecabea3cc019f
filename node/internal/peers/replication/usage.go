package replication

import (
	"context"
	"fmt"
	"strconv"

	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/usage"
)

// usageVersionsScript returns "DAY WRITER VERSION" for each writer of the days in a range.
const usageVersionsScript = `
local reply = {}
for day = tonumber(ARGV[3]), tonumber(ARGV[4]) do
  local versions = call('HGETALL', prefix .. 'usage:' .. day)
  for i = 1, #versions, 2 do reply[#reply + 1] = day .. ' ' .. versions[i] .. ' ' .. versions[i + 1] end
end
return reply
`

// readUsageScript takes a day and a writer.
const readUsageScript = `return call('HVALS', prefix .. 'usage:' .. ARGV[3] .. ':' .. ARGV[4])`

// writeUsageScript takes the fields of a usage.Write, with each row as its ID and its value.
const writeUsageScript = `
local versions, writer, after, version, ttl = prefix .. 'usage:' .. ARGV[3], ARGV[4], ARGV[5], ARGV[6], ARGV[7]
local rows = versions .. ':' .. writer
if (call('HGET', versions, writer) or '0') ~= after then return 0 end
call('HSET', rows, unpack(ARGV, 8))
call('HSET', versions, writer, version)
call('EXPIRE', rows, ttl)
call('EXPIRE', versions, ttl)
return 1
`

// usageField is authenticated with each encrypted row.
const usageField = "usage"

func decimal(n uint64) string { return strconv.FormatUint(n, 10) }

// UsageVersions implements usage.Copies.
func (r *Valkey) UsageVersions(ctx context.Context, first, last usage.Day) (map[usage.Day]map[uint64]uint64, error) {
	lines, err := r.texts(ctx, r.scripts.usageVersions, strconv.Itoa(int(first)), strconv.Itoa(int(last)))
	versions := make(map[usage.Day]map[uint64]uint64)
	for _, line := range lines {
		var day usage.Day
		var writer, version uint64
		if _, err := fmt.Sscan(line, &day, &writer, &version); err != nil {
			return nil, fmt.Errorf("usage version %q: %w", line, err)
		}
		if versions[day] == nil {
			versions[day] = make(map[uint64]uint64)
		}
		versions[day][writer] = version
	}
	return versions, err
}

// ReadUsage implements usage.Copies.
func (r *Valkey) ReadUsage(ctx context.Context, day usage.Day, writer uint64) (rows [][]byte, _ error) {
	values, err := r.texts(ctx, r.scripts.readUsage, strconv.Itoa(int(day)), decimal(writer))
	for _, value := range values {
		row, err := r.codec.ring.Open([]byte(decimal(writer)), usageField, []byte(value))
		if err != nil {
			return nil, nil //nolint:nilerr // the encryption key was retired; a part of the rows would hide the others for good
		}
		rows = append(rows, row)
	}
	return rows, err
}

// WriteUsage implements usage.Copies.
func (r *Valkey) WriteUsage(ctx context.Context, w usage.Write) error {
	writer := decimal(w.Writer)
	args := []string{strconv.Itoa(int(w.Day)), writer, decimal(w.After), decimal(w.Version), strconv.Itoa(int(w.TTL.Seconds()))}
	for id, row := range w.Rows {
		sealed, err := r.codec.ring.Seal([]byte(writer), usageField, row)
		if err != nil {
			return err
		}
		args = append(args, decimal(id), string(sealed))
	}
	_, err := r.run(ctx, r.scripts.writeUsage, args...)
	return err
}
