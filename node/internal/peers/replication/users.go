package replication

import (
	"context"
	"strconv"
	"time"
)

const (
	readUsersScript = `return {call('GET', prefix .. 'users:' .. me) or ''}`
	// writeUsersScript takes the value and its lifetime in seconds.
	writeUsersScript = `return call('SET', prefix .. 'users:' .. me, ARGV[3], 'EX', ARGV[4])`
	// usersField is authenticated with the encrypted value.
	usersField = "users"
)

// ReadUsers implements revocation.Copy. A copy that cannot be decrypted is an error, so that the node does not overwrite it.
func (r *Valkey) ReadUsers(ctx context.Context) ([]byte, error) {
	values, err := r.texts(ctx, r.scripts.readUsers)
	if err != nil || values[0] == "" {
		return nil, err
	}
	users, err := r.codec.ring.Open(nil, usersField, []byte(values[0]))
	if err == nil {
		return users, nil
	}
	if _, ok := r.usersLog.Allow(time.Hour); ok {
		r.cfg.Logger.Error("the copy of this node's revocations is unreadable and is not updated; restore its encryption key or delete it",
			"valkey_key", r.prefix+"users:"+r.cfg.NodeID, "error", err)
	}
	return nil, err
}

// WriteUsers implements revocation.Copy.
func (r *Valkey) WriteUsers(ctx context.Context, users []byte, ttl time.Duration) error {
	sealed, err := r.codec.ring.Seal(nil, usersField, users)
	if err != nil {
		return err
	}
	_, err = r.run(ctx, r.scripts.writeUsers, string(sealed), strconv.Itoa(int(ttl.Seconds())))
	return err
}
