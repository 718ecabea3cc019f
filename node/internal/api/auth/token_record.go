package auth

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// tokenRecordKey holds tokenRecord of the last start with tokens. It is never deleted.
const tokenRecordKey = "had-tokens"

// tokenRecord returns "networks=" and the sorted CIDRs of NetworksVariable, separated by commas. Two spellings of one list
// have the same record.
func tokenRecord(entries []string) string {
	networks, _ := ParseNetworks(entries) // the configuration is valid
	var cidrs []string
	for _, n := range networks {
		cidrs = append(cidrs, n.Masked().String())
	}
	slices.Sort(cidrs)
	return "networks=" + strings.Join(slices.Compact(cidrs), ",")
}

func readTokenRecord(ctx context.Context, records store.KeyValues) (string, error) {
	pairs, err := records.ReadPairs(ctx, []byte(tokenRecordKey), []byte(tokenRecordKey+"\x00"), 1)
	if err != nil || len(pairs) == 0 {
		return "", err
	}
	return string(pairs[0].Value), nil
}

// RecordTokens notes in a store that its node has tokens, and which trusted networks it has beside them. It retries on
// a full disk, until ctx ends.
func RecordTokens(ctx context.Context, records store.KeyValues, networks []string) {
	record := tokenRecord(networks)
	if stored, _ := readTokenRecord(ctx, records); stored == record { // after an error, the record is written again
		return
	}
	for range ctxtime.Rounds(ctx, time.Second) {
		if records.WritePairs(ctx, []store.Pair{{Key: []byte(tokenRecordKey), Value: []byte(record)}}) == nil {
			return
		}
	}
}

// CheckWithoutTokens returns an error if a node without tokens has probably lost them by an omission. Networks that were
// set beside the tokens were meant for a scraper, so only other networks show that the operator wants none.
func CheckWithoutTokens(ctx context.Context, records store.KeyValues, networks []string) error {
	const problem = "the store has had tokens, but none is set now; set AQUIFER_ADMIN_TOKENS, AQUIFER_API_TOKENS or " +
		"AQUIFER_USER_TOKENS or their _FILE forms again, or, to run without tokens, "
	switch stored, err := readTokenRecord(ctx, records); {
	case err != nil:
		return fmt.Errorf("read whether the store has had tokens: %w", err)
	case stored == "":
		return nil
	case len(networks) == 0:
		return errors.New(problem + "set " + NetworksVariable + " to the networks that may use the node, such as loopback")
	case stored == tokenRecord(networks):
		return fmt.Errorf(problem+"change %s from %q, which opened only the metrics beside the tokens; "+
			"adding an entry such as 127.0.0.2 is enough", NetworksVariable, strings.Join(networks, ","))
	}
	return nil
}
