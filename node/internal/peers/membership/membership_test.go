package membership

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
)

// A node whose provider fails must stop instead of waiting for its cluster forever.
func TestRunReturnsWhenTheProviderFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, err := cluster.NewStatic(cluster.Member{ID: "a", Address: "http://a:1", State: cluster.Active}, nil)
		if err != nil {
			t.Fatal(err)
		}
		m := &Cluster{source: source{view: v}, owners: cluster.NewOwners(cluster.OwnersConfig{View: v})}
		m.forwarder = cluster.NewForwarder(cluster.ForwarderConfig{Owners: m.owners})
		m.sharers = cluster.NewSharers(cluster.SharersConfig{Owners: m.owners})
		m.source.run = func(context.Context) error { return errors.New("gossip at :7946: address in use") }
		ended := make(chan error, 1)
		go func() { ended <- m.Run(t.Context(), func(int) {}) }()
		select {
		case <-ended:
		case <-time.After(time.Hour):
			t.Fatal("Run has not returned an hour after the provider failed")
		}
	})
}

// A static cluster without other members probably means that the list was forgotten.
func TestStaticClusterOfOneLogsAWarning(t *testing.T) {
	for list, warns := range map[string]bool{"": true, "a=http://a": true, "b=http://b": false, "a=http://a,b=http://b": false} {
		members, err := cluster.ParseMembers(list)
		if err != nil {
			t.Fatal(err)
		}
		var log bytes.Buffer
		self := cluster.Member{ID: "a", Address: "http://a", State: cluster.Active}
		_, err = Static(self, members, slog.New(slog.NewTextHandler(&log, nil)))(nil)
		if err != nil || strings.Contains(log.String(), "AQUIFER_CLUSTER_MEMBERS names no other") != warns {
			t.Errorf("%q: logged %s, %v", list, &log, err)
		}
	}
}
