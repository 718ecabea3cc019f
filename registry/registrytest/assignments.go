package registrytest

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/registry"
)

const (
	// defaultCapacity is the number of users on a node that reports no capacity.
	defaultCapacity = 100
	// maxFullness is the fullness from which a node gets no new users.
	maxFullness = 80
	// assignmentIdle is how long an assignment lasts after the user's last request.
	assignmentIdle = 300 * time.Second
)

// The kinds of traffic to which a node can restrict itself.
const (
	roleHTTP = "http"
	roleWS   = "ws"
)

// instance is a registered node.
type instance struct {
	expires time.Time
	report  registry.Report
}

func (i *instance) live() bool { return i != nil && time.Now().Before(i.expires) }

func (i *instance) serves(role string) bool { return i.report.Role == "" || i.report.Role == role }

// hasRoom reports whether a node that has the given number of users may get another.
func (i *instance) hasRoom(users int) bool {
	capacity := i.report.HTTPCapacity
	switch {
	case i.report.DrainState != "":
		capacity = 1
	case capacity == 0:
		capacity = defaultCapacity
	}
	return i.live() && i.report.Fullness < maxFullness && users < capacity
}

// assignment binds a user to the node at address.
type assignment struct {
	address string
	expires time.Time
}

// MirrorTo makes the fake write its instances and assignments to Valkey, as Canalis does. do must run one Valkey command. The fake
// never reads from Valkey.
func (c *Canalis) MirrorTo(do func(command ...string)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.valkey = do
}

// Assignment returns the address of the node to which a user is assigned, or "".
func (c *Canalis) Assignment(userID string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expireAssignments()
	return c.assignments[userID].address
}

// apply updates the pool from an accepted ping. The caller must hold c.mu.
func (c *Canalis) apply(p Ping) {
	key, before := "aqueduct:instance:"+p.Address, c.instances[p.Address]
	if p.State == registry.Draining || p.State == registry.Offline {
		delete(c.instances, p.Address)
		c.valkey("DEL", key)
		c.valkey("SREM", "aqueduct:instances", p.Address)
		return
	}
	if before != nil && !before.live() {
		c.lapses++
	}
	if p.Report.DrainState == "unassigned" && before != nil && before.report.DrainState != "unassigned" {
		maps.DeleteFunc(c.assignments, func(_ string, a assignment) bool { return a.address == p.Address })
	}
	c.instances[p.Address] = &instance{expires: p.At.Add(registry.Expiry), report: p.Report}
	record := fmt.Sprintf(`{"id":%q,"address":%q,"state":"active","reported_at":%d}`, p.Address, "http://"+p.Address, p.At.UnixMilli())
	c.valkey("SET", key, record, "EX", seconds(registry.Expiry))
	c.valkey("SADD", "aqueduct:instances", p.Address)
}

// observe updates a node's fullness and capacity from the headers of its response.
func (c *Canalis) observe(address string, h http.Header) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := c.instances[address]
	if i == nil {
		return
	}
	if n, err := strconv.Atoi(h.Get("X-Aqueduct-Fullness")); err == nil {
		i.report.Fullness = n
	}
	if n, err := strconv.Atoi(h.Get("X-Aqueduct-Http-Capacity")); err == nil {
		i.report.HTTPCapacity = n
	}
}

// place returns the address of a user's node, or "" if no node has room. A new user goes to a node that is reserved for it, or
// else to an unreserved one. The caller must hold c.mu.
func (c *Canalis) place(userID, role string) string {
	c.expireAssignments()
	address := c.assignments[userID].address
	if address == "" || !c.instances[address].serves(role) {
		if address = cmp.Or(c.leastUsed(userID, role), c.leastUsed("", role)); address == "" {
			return ""
		}
	}
	c.assignments[userID] = assignment{address, time.Now().Add(assignmentIdle)}
	hash := sha256.Sum256([]byte(userID))
	c.valkey("SET", "aqueduct:assignment:"+hex.EncodeToString(hash[:]), address, "EX", seconds(assignmentIdle))
	return address
}

// expireAssignments drops the assignments of idle users and of nodes that are not registered. The caller must hold c.mu.
func (c *Canalis) expireAssignments() {
	maps.DeleteFunc(c.assignments, func(_ string, a assignment) bool {
		return !time.Now().Before(a.expires) || !c.instances[a.address].live()
	})
}

// leastUsed returns the address of the node with the fewest users among those with the reservation, the role and room, or "".
// The caller must hold c.mu.
func (c *Canalis) leastUsed(reservedFor, role string) (best string) {
	users := make(map[string]int)
	for _, a := range c.assignments {
		users[a.address]++
	}
	for _, address := range slices.Sorted(maps.Keys(c.instances)) {
		i := c.instances[address]
		if i.report.ReservedFor != reservedFor || !i.serves(role) {
			continue
		}
		hasFewest := best == "" || users[address] < users[best]
		if i.hasRoom(users[address]) && hasFewest {
			best = address
		}
	}
	return best
}

func seconds(d time.Duration) string { return strconv.Itoa(int(d.Seconds())) }
