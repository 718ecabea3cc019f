package gossip

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/hashicorp/memberlist"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
)

// wireMeta is the encoded form of a node's metadata. The node's ID is its memberlist name. Field numbers never change, and every
// new field has a usable zero value, so that different releases interoperate.
type wireMeta struct {
	Address  string        `cbor:"1,keyasint"`
	Region   string        `cbor:"2,keyasint,omitempty"`
	State    cluster.State `cbor:"3,keyasint,omitempty"`
	Capacity int           `cbor:"4,keyasint,omitempty"`
	Tenants  int           `cbor:"5,keyasint,omitempty"`
	Version  string        `cbor:"6,keyasint,omitempty"`
	// Started is when the process began to gossip, in Unix ms. If two nodes have the same ID and are otherwise equal, the newer
	// one yields.
	Started int64 `cbor:"7,keyasint,omitempty"`
	// Settled is true if the node's membership has settled. In an ID conflict, a settled node wins over an unsettled one.
	Settled bool `cbor:"8,keyasint,omitempty"`
	// FleetRegion is Config.Region. Region is another setting, which must be equal even if it is empty.
	FleetRegion string `cbor:"9,keyasint,omitempty"`
	// Protocol is missing from the metadata of v0.13.0.
	Protocol protocol.Version `cbor:"10,keyasint,omitempty"`
}

// nodeMeta is a node's decoded metadata.
type nodeMeta struct {
	member  cluster.Member
	started time.Time
	settled bool
	region  string // Config.Region
}

// formatVersion is the first byte of an encoded wireMeta or joinState. It changes only if an older release would misread the
// data.
const formatVersion = 1

var (
	errNoMeta     = errors.New("the metadata is empty")
	errMetaFormat = errors.New("the metadata has an unknown format")
)

// joinState is the extra state that two nodes exchange in the push/pull sync of a join.
type joinState struct {
	From string `cbor:"1,keyasint"`
	// Seen lists the other nodes that the sender has seen, by ID.
	Seen map[string]incarnation `cbor:"2,keyasint,omitempty"`
}

// incarnation distinguishes processes that have had the same ID, by gossip address and start time in Unix ms.
type incarnation struct {
	At      string `cbor:"1,keyasint"`
	Started int64  `cbor:"2,keyasint"`
}

// maxJoinStateNodes caps the number of nodes in a decoded joinState.
const maxJoinStateNodes = 1 << 14

// codec encodes and decodes node metadata and join state.
type codec struct{ dec cbor.DecMode }

func newCodec() (codec, error) {
	dec, err := cbor.DecOptions{
		DupMapKey: cbor.DupMapKeyEnforcedAPF, IndefLength: cbor.IndefLengthForbidden,
		MaxNestedLevels: 4, MaxArrayElements: 16, MaxMapPairs: maxJoinStateNodes,
	}.DecMode()
	return codec{dec}, err
}

func (codec) encode(t nodeMeta) ([]byte, error) {
	m := t.member
	b, err := cbor.Marshal(wireMeta{
		m.Address, m.Region, m.State, m.Capacity, m.ActiveTenants, m.Version, t.started.UnixMilli(), t.settled, t.region,
		m.Protocol,
	})
	return append([]byte{formatVersion}, b...), err
}

// decode parses and validates the untrusted metadata of the node with the given ID.
func (c codec) decode(id string, b []byte) (nodeMeta, error) {
	if len(b) == 0 {
		return nodeMeta{}, errNoMeta
	}
	if b[0] != formatVersion {
		return nodeMeta{}, fmt.Errorf("%w: %d", errMetaFormat, b[0])
	}
	var k wireMeta
	if err := c.dec.Unmarshal(b[1:], &k); err != nil {
		return nodeMeta{}, err
	}
	address, err := cluster.ParseAddress(k.Address)
	if err != nil {
		return nodeMeta{}, err
	}
	m := cluster.Member{
		ID: id, Address: address, Region: k.Region, State: k.State,
		Capacity: k.Capacity, ActiveTenants: k.Tenants, Version: k.Version, Protocol: k.Protocol,
	}
	return nodeMeta{m, time.UnixMilli(k.Started), k.Settled, k.FleetRegion}, m.Check()
}

func (codec) encodeJoinState(r joinState) ([]byte, error) {
	b, err := cbor.Marshal(r)
	return append([]byte{formatVersion}, b...), err
}

func (c codec) decodeJoinState(b []byte) (joinState, error) {
	if len(b) == 0 || b[0] != formatVersion {
		return joinState{}, errMetaFormat
	}
	var r joinState
	err := c.dec.Unmarshal(b[1:], &r)
	return r, err
}

// checkSize returns an error if a member's metadata could exceed memberlist's size limit.
func (c codec) checkSize(m cluster.Member, region string) error {
	m.State, m.ActiveTenants = cluster.Draining, math.MaxInt
	b, err := c.encode(nodeMeta{m, time.UnixMilli(math.MaxInt64), true, region})
	if err == nil && len(b) > memberlist.MetaMaxSize {
		err = fmt.Errorf("a node's address, region and version must fit into %d bytes of gossip metadata, got %d bytes too many",
			memberlist.MetaMaxSize, len(b)-memberlist.MetaMaxSize)
	}
	return err
}
