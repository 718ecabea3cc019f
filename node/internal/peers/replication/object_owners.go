package replication

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"strconv"

	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation/owners"
)

// ownersScript returns the epoch, and each wanted record or "". Its arguments are a new epoch, the number of wanted objects, those
// objects, and each new record's object, time, value and expiry.
const ownersScript = `
local function owner(object) return prefix .. 'owner:' .. object end
redis.pcall('SET', prefix .. 'owners', ARGV[3], 'NX')
local reply, last = {call('GET', prefix .. 'owners') or ''}, 4 + ARGV[4]
for i = 5, last do reply[i - 3] = call('HGET', owner(ARGV[i]), 'record') or '' end
for i = last + 1, #ARGV, 4 do
  local key = owner(ARGV[i])
  if tonumber(ARGV[i + 1]) >= (tonumber(call('HGET', key, 'at')) or 0) then
    call('HSET', key, 'at', ARGV[i + 1], 'record', ARGV[i + 2])
    if ARGV[i + 3] == '0' then call('PERSIST', key) else call('EXPIREAT', key, ARGV[i + 3]) end
  end
end
return reply
`

// ExchangeOwners implements owners.Copies. The records hold only hashes and times, so they are not encrypted.
func (r *Valkey) ExchangeOwners(ctx context.Context, records owners.Records, wanted []owners.Key) (owners.Records, string, error) {
	args := []string{rand.Text(), strconv.Itoa(len(wanted))}
	for _, k := range wanted {
		args = append(args, hex.EncodeToString(k[:]))
	}
	for k, record := range records {
		value, _ := binary.Append(nil, binary.BigEndian, record) // a Record has a fixed size
		args = append(args, hex.EncodeToString(k[:]), strconv.FormatInt(record.At, 10), string(value), strconv.FormatInt(record.Expires, 10))
	}
	values, err := r.texts(ctx, r.scripts.owners, args...)
	if err != nil {
		return nil, "", err
	}
	found := owners.Records{}
	for i, value := range values[1:] {
		var record owners.Record
		if _, err := binary.Decode([]byte(value), binary.BigEndian, &record); err == nil {
			found[wanted[i]] = record
		}
	}
	return found, values[0], nil
}
