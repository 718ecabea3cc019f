package storage_test

import (
	"testing"
	"time"
)

var (
	storesOfV070      = releasedStores{"testdata/released/v0.7.0/", time.Date(2026, time.December, 31, 9, 53, 4, 0, time.UTC)}
	teamStoresOfV070  = releasedStores{storesOfV070.prefix + "team-", storesOfV070.written}
	orderStoresOfV070 = releasedStores{storesOfV070.prefix + "order-", storesOfV070.written}
)

func TestBatchesOfV070OpenAndContinue(t *testing.T) { storesOfV070.open(t, checkReleasedBatches) }

func TestUsageOwnersAndPausesOfV070StillApply(t *testing.T) {
	teamStoresOfV070.open(t, checkReleasedTeam)
}

func TestOrderKeysAndRevocationsOfV070StillApply(t *testing.T) {
	orderStoresOfV070.open(t, checkReleasedOrder)
}
