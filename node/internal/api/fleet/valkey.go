package fleet

import (
	"context"
	"log/slog"
	"net/url"
	"sync"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
)

// Valkey is a server that the node uses.
type Valkey struct {
	Target link.Target
	// Replication is the state of the replication to this server, or "" if there is none.
	Replication string
}

// CheckValkey returns the value of diagnosis.Checks.Valkey.
func CheckValkey(ctx context.Context, servers []Valkey) map[string]string {
	problems := make([]string, len(servers))
	var checking sync.WaitGroup
	for i, s := range servers {
		replicates := s.Replication != ""
		if replicates && s.Replication != "unavailable" {
			continue // the lease shows that Valkey works
		}
		checking.Go(func() {
			if problems[i] = pingValkey(ctx, s.Target); problems[i] == "" && replicates {
				problems[i] = "it responds to PING, but replication fails; see the node's log"
			}
		})
	}
	checking.Wait()
	byHost := make(map[string]string)
	for i, s := range servers {
		if server, err := url.Parse(s.Target.URL); err == nil && byHost[server.Host] == "" {
			byHost[server.Host] = problems[i]
		}
	}
	return byHost
}

// pingValkey returns why a Valkey does not respond, or "". It keeps no connection, because a metered service charges for keep-alives.
func pingValkey(ctx context.Context, target link.Target) string {
	conn, err := link.New(link.Config{Target: target, Logger: slog.New(slog.DiscardHandler)})
	if err == nil {
		err = conn.Connect(ctx)
		go conn.Close() // it waits for a dial that hangs
	}
	switch {
	case err == nil:
		return ""
	case ctx.Err() != nil:
		return "it does not respond"
	}
	return err.Error()
}
