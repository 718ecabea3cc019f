package revocation

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyTheOpenStreamsOfARevokedUserEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openInMemory(t)
		ended, start := make(chan string, 10), time.Now()
		open := func(name, user string, at time.Time) func() { return l.OnRevoked(user, at, func() { ended <- name }) }
		l.SetUsers(map[string]bool{"ada": true, "bob": true, "app": false}, start)
		open("revoked", "ada", start)
		open("closed", "ada", start)()
		open("another user", "bob", start)
		open("API token", "app", start)
		l.SetUsers(map[string]bool{"bob": true}, start)
		open("revoked", "ada", start) // its response began afterwards
		open("requested later", "ada", start.Add(time.Second))
		synctest.Wait()
		if len(ended) != 2 || <-ended != "revoked" || <-ended != "revoked" {
			t.Error("other streams have ended than the two of the revoked user")
		}
	})
}
