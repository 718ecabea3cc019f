// Package storetest provides a conformance suite and a test double for store.Store.
//
// Run is the suite that every implementation must pass. Disk is a minimal in-memory implementation with fault injection, for
// testing code that uses a store.
package storetest

import (
	"testing"
	"testing/synctest"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// Opener prepares an empty store and returns a function that opens it. Calling that function again after Close must return a store
// with the same data. Both functions are called inside a synctest bubble.
type Opener func(t *testing.T) (open func() (store.Store, error))

// Run runs the conformance suite against a store. Each test runs in a synctest bubble with virtual time, so a goroutine that
// outlives Close fails the test.
func Run(t *testing.T, opener Opener) {
	suites := []map[string]func(*harness){
		jobTests(), begunTests(), listTests(), transitionTests(), deliveryTests(), laneTests(), dueTests(), expiryTests(),
		overrideTests(), ledgerTests(), handOffTests(), lifecycleTests(), delayTests(), deleteTests(), keyValueTests(), orderTests(),
		groupTests(),
		historyTests(), keptKeyTests(),
	}
	for _, suite := range suites {
		for name, test := range suite {
			t.Run(name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					h := newHarness(t, t, opener)
					defer h.close()
					test(h)
					h.checkPlaces()
				})
			})
		}
	}
	t.Run("Model", func(t *testing.T) { testModel(t, opener) })
}
