package pool

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

func TestFeedbackDecidesTheHealthOfAListedMember(t *testing.T) {
	for name, c := range map[string]struct {
		feedback feedback
		times    int
		down     bool
		cooldown time.Duration
	}{
		"an outage":                      {feedback{verdict: outage}, 1, true, minCooldown},
		"three outages":                  {feedback{verdict: outage}, 3, true, 4 * minCooldown},
		"many outages":                   {feedback{verdict: outage}, 20, true, maxCooldown},
		"two failures":                   {feedback{verdict: failure}, 2, false, 0},
		"three failures":                 {feedback{verdict: failure}, 3, true, minCooldown},
		"failures of a suspect job":      {feedback{verdict: failure, suspect: true}, 5, false, 0},
		"a broken connection":            {feedback{verdict: failure, broken: true}, 1, true, minCooldown},
		"rejections":                     {feedback{verdict: pressure}, 5, false, minCooldown},
		"a rejection over quota":         {feedback{verdict: pressure, overQuota: true}, 1, false, 0},
		"a rejection by the last member": {feedback{verdict: pressure, lastResort: true}, 1, false, 0},
		"no response":                    {feedback{abandoned: true}, 1, true, hangCooldown},
	} {
		m := newFixture().a
		for i := range c.times {
			c.feedback.started = epoch().Add(time.Duration(i) * time.Minute)
			if m.observe(c.feedback, c.feedback.started.Add(minHang)) {
				t.Errorf("%s: a listed member was evicted", name)
			}
		}
		if h := m.health; h.down() != c.down || h.cooldown != c.cooldown {
			t.Errorf("%s: down %t, cooldown %v; want %t, %v", name, h.down(), h.cooldown, c.down, c.cooldown)
		}
	}
}

func TestConcurrentFailuresStartOneCooldown(t *testing.T) {
	var h health
	for range 3 {
		h.fail(false, epoch(), epoch().Add(time.Second))
	}
	if h.cooldown != minCooldown {
		t.Errorf("cooldown = %v, want %v", h.cooldown, minCooldown)
	}
}

func TestSuccessEndsAnOutageOnlyAfterTheCooldown(t *testing.T) {
	for after, want := range map[time.Duration]bool{minCooldown - 1: false, minCooldown: true} {
		var h health
		h.fail(false, epoch(), epoch())
		h.succeed(epoch().Add(after))
		if h.healthy() != want {
			t.Errorf("a success after %v: healthy = %t, want %t", after, h.healthy(), want)
		}
	}
}

func TestReloadForgetsARefusalOnlyWithANewAPIKey(t *testing.T) {
	for key, want := range map[routing.Secret]bool{"": false, "new": true} {
		m := newFixture().a
		m.health.refuse(modelapi.BadKey, epoch())
		reloaded := m.backend
		reloaded.APIKey = key
		m.configure(reloaded)
		if m.health.healthy() != want {
			t.Errorf("API key %q: healthy = %t, want %t", string(key), m.health.healthy(), want)
		}
	}
}
