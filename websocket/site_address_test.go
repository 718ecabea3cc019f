package websocket_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/pebblelog"
)

// locateAmong locates a session without a host. Its first transcript lists other hosts, which exist or do not.
func locateAmong(ctx context.Context, others []string, exist bool) error {
	a := sitesession.Address{Route: "chat", User: "7", Name: "inbox"}
	look := func(_ context.Context, c websocket.Change) (found websocket.Applied, _ error) {
		switch {
		case c.Session == a.ID():
			found = websocket.Applied{Epoch: 1, Host: "one.test", OtherHosts: others}
		case exist:
			found.Epoch = 1
		}
		return found, nil
	}
	s := websocket.New(websocket.Config{Store: pebblelog.New(pebblelog.Config{}), Cluster: &websocket.Cluster{Apply: look}})
	_, err := s.Locate(ctx, a, false)
	return err
}

func TestUserTokenDoesNotLearnTheOtherHosts(t *testing.T) {
	err := locateAmong(caller.WithUser(t.Context(), "7"), []string{"two.test"}, true)
	if !errors.Is(err, websocket.ErrHostRequired) || strings.Contains(err.Error(), ".test") {
		t.Errorf("got %v", err)
	}
}

func TestFullListOfHostsAlwaysRequiresOne(t *testing.T) {
	var gone []string
	for i := range 16 {
		if err := locateAmong(t.Context(), gone, false); err != nil {
			t.Fatalf("with %d hosts that are gone: %v", i, err)
		}
		gone = append(gone, fmt.Sprint(i, ".test"))
	}
	if err := locateAmong(t.Context(), gone, false); !errors.Is(err, websocket.ErrHostRequired) {
		t.Errorf("got %v", err)
	}
}
