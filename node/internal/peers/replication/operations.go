package replication

import (
	"context"
	"strconv"
)

const (
	// writeOperationScript takes the value and its expiry in Unix ms. The set lasts as long as its last member.
	writeOperationScript = `
local key, seconds = prefix .. 'operations', call('TIME')[1]
call('ZREMRANGEBYSCORE', key, '-inf', seconds .. '000')
call('ZADD', key, ARGV[4], ARGV[3])
local last = call('ZRANGE', key, -1, -1, 'WITHSCORES')[2]
return call('PEXPIREAT', key, string.format('%.0f', tonumber(last)))`
	// readOperationsScript takes the first and the last index, which count from the latest expiry.
	readOperationsScript = `return call('ZREVRANGE', prefix .. 'operations', ARGV[3], ARGV[4])`
	// operationField is authenticated with the encrypted value.
	operationField = "operation"
	operationsPage = 500
)

// WriteOperation implements operations.Copies.
func (r *Valkey) WriteOperation(ctx context.Context, value []byte, expires int64) error {
	sealed, err := r.codec.ring.Seal(nil, operationField, value)
	if err != nil {
		return err
	}
	_, err = r.run(ctx, r.scripts.writeOperation, string(sealed), strconv.FormatInt(expires, 10))
	return err
}

// ReadOperations implements operations.Copies. A write meanwhile can only repeat a value, because it adds at the start
// and removes at the end.
func (r *Valkey) ReadOperations(ctx context.Context) (values [][]byte, _ error) {
	for first := 0; ; first += operationsPage {
		page, err := r.texts(ctx, r.scripts.readOperations, strconv.Itoa(first), strconv.Itoa(first+operationsPage-1))
		if err != nil {
			return nil, err
		}
		for _, sealed := range page {
			// The node can then read no copy of a job from that time either, and reports those.
			if value, err := r.codec.ring.Open(nil, operationField, []byte(sealed)); err == nil {
				values = append(values, value)
			}
		}
		if len(page) < operationsPage {
			return values, nil
		}
	}
}
