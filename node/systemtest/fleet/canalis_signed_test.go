package fleet_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/l8"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestControlPlaneThatRequiresSignedPings(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		_, key, _ := ed25519.GenerateKey(rand.Reader)
		verifier, err := l8.NewReceiver(l8.Config{Key: key, Senders: l8.FetchKeys(f.Transport("canalis.test"), "http://one.test")})
		if err != nil {
			t.Fatal(err)
		}
		c := newControlPlane(t, f)
		c.RequireSignedPings(verifier.Handler)
		c.up()
		defer c.down()
		f.Node("one", registersWithControlPlane)
		stranger := f.Node("stranger", registersWithControlPlane)
		time.Sleep(time.Minute)
		if !c.knows() || fixture.Logged(stranger, "status 401") == 0 {
			t.Errorf("registered are %v; the node with an unknown key logged %q", c.Instances(), stranger.Log())
		}
	})
}
