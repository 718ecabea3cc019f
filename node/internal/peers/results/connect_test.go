package results_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

func TestLostConnectionIsReopenedBeforeTheNextClaim(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	n := start(t, config(s.URL(), "a"))
	if err := n.Connect(t.Context()); err != nil {
		t.Fatal(err)
	}
	var keeping sync.WaitGroup
	defer keeping.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	keeping.Go(func() { n.KeepConnected(ctx) })

	s.Do("CLIENT", "KILL", "TYPE", "normal")
	valkeytest.Until(t, func() error {
		if clients, _ := s.Do("CLIENT", "LIST").ToString(); !strings.Contains(clients, "cmd=ping") {
			return errors.New("the node is not among the clients: " + clients)
		}
		return nil
	})
}
