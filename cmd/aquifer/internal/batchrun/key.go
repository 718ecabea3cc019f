package batchrun

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/replay"
)

// key identifies a request in any version of an input file. Outputs contain keys, so their derivation must never change.
type key [12]byte

// keyPrefix starts the IDs of OpenAI's results. It also keeps a spreadsheet from reading a key as a number.
const keyPrefix = "batch_req_"

// keyOf returns the key of a request's first occurrence.
func keyOf(endpoint string, body []byte) key {
	sum := replay.CanonicalKeyOf(http.MethodPost, endpoint, "application/json", body)
	return key(sum[:])
}

// repeat returns the key of the request's n-th repetition. A prompt that is sampled five times has five results.
func (k key) repeat(n uint32) key {
	sum := sha256.Sum256(binary.BigEndian.AppendUint32(k[:], n))
	return key(sum[:])
}

// occurrence returns the key of a request that has occurred n times before.
func (k key) occurrence(n uint32) key {
	if n == 0 {
		return k
	}
	return k.repeat(n)
}

func (k key) String() string { return keyPrefix + hex.EncodeToString(k[:]) }

func parseKey(text string) (key, bool) {
	digits, ok := strings.CutPrefix(text, keyPrefix)
	b, err := hex.DecodeString(digits)
	if !ok || err != nil || len(b) != len(key{}) {
		return key{}, false
	}
	return key(b), true
}
