package storage_test

import (
	"testing"
	"time"
)

var (
	storesOfV080      = releasedStores{"testdata/released/v0.8.0/", time.Date(2027, time.January, 1, 2, 23, 22, 0, time.UTC)}
	teamStoresOfV080  = releasedStores{storesOfV080.prefix + "team-", storesOfV080.written}
	orderStoresOfV080 = releasedStores{storesOfV080.prefix + "order-", storesOfV080.written}
)

func TestBatchesOfV080OpenAndContinue(t *testing.T) { storesOfV080.open(t, checkReleasedBatches) }

func TestUsageOwnersAndPausesOfV080StillApply(t *testing.T) {
	teamStoresOfV080.open(t, checkReleasedTeam)
}

func TestOrderKeysAndRevocationsOfV080StillApply(t *testing.T) {
	orderStoresOfV080.open(t, checkReleasedOrder)
}
