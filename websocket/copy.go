package websocket

import (
	"context"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/websocket/internal/session"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// CopyAppended adds the events of servers and jobs in another store's transcript to its session. If that transcript is
// one host's, only that host gets them. It is for nodes, and other programs cannot use it.
func (s *Server) CopyAppended(ctx context.Context, from transcript.Catalog, t transcript.Summary) error {
	a := sitesession.AddressOf(t.Session)
	for at := t.At(0); t.Session != ""; {
		page, err := from.ReadKey(ctx, t.Key, at, s.cfg.ReadBatch)
		if err != nil || len(page.Entries) == 0 {
			return err
		}
		if host, _ := session.HostsOf(page.Connections); host != "" {
			a.Host = strings.TrimPrefix(host, RetiredPrefix)
		}
		for i := range page.Entries {
			e := &page.Entries[i]
			c := Change{Session: t.Session, MessageID: e.MessageID, Payload: e.Payload}
			switch {
			case !e.Appended():
			case a.Host != "":
				_, err = s.ApplyAt(ctx, a, c)
			default:
				_, err = s.Apply(ctx, c)
			}
			if err != nil {
				return err
			}
			at = e.Cursor
		}
	}
	return nil
}
