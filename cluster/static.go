package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/display"
)

// Static is a View with a fixed, configured member list. It does not notice when another member dies or drains; a Forwarder
// detects that when it sends a request. All members have the same weight, because a node cannot know the others' configured
// capacities.
type Static struct{ *Board }

// NewStatic returns a settled view of self and the listed members. The list may include self. NewStatic returns an error if the
// list contradicts the ID or address of self, because other nodes with the same list would look for this node at the wrong
// address.
func NewStatic(self Member, listed []Member) (*Static, error) {
	self.Capacity = 0
	err := self.Check()
	members := []Member{self}
	for _, m := range listed {
		err = errors.Join(err, m.Check(), checkConsistent(self, m))
		if m.ID != self.ID {
			members = append(members, Member{ID: m.ID, Address: m.Address, Region: self.Region, State: Active})
		}
	}
	if err != nil {
		return nil, err
	}
	s := &Static{NewBoard(self)}
	s.Edit(func(r *Roster) {
		r.Members = members
		r.Fixed = true
		r.Unsettled = nil
	})
	return s, nil
}

// checkConsistent returns an error if listed has the ID of self but another address, or the address of self but another ID. It
// leaves invalid addresses to Member.Check.
func checkConsistent(self, listed Member) error {
	here, _ := ParseAddress(self.Address)
	there, _ := ParseAddress(listed.Address)
	switch {
	case here == "" || there == "" || (self.ID == listed.ID) == (here == there):
		return nil
	case here == there:
		return fmt.Errorf("member %s has the address %s, which belongs to this node (%s)", listed.ID, here, self.ID)
	default:
		return fmt.Errorf("member %s is this node, whose address is %s, got %s", self.ID, here, there)
	}
}

// Announce sets this node's state in its own roster. Other nodes are not notified.
func (s *Static) Announce(_ context.Context, state State) error {
	s.Edit(func(r *Roster) { r.Self.State = state })
	return nil
}

// ParseMembers parses a member list of the form "id=http://host:port,…". It ignores white space around entries, empty entries and
// one trailing slash in an address. The error lists every invalid entry.
func ParseMembers(list string) ([]Member, error) {
	var members []Member
	var errs []error
	seen, at := make(map[string]bool), make(map[string]string)
	for entry := range strings.SplitSeq(list, ",") {
		if entry = strings.TrimSpace(entry); entry == "" {
			continue
		}
		m, err := parseMember(entry)
		switch {
		case err != nil:
		case seen[m.ID]:
			err = fmt.Errorf("the id %s is listed twice", m.ID)
		case at[m.Address] != "":
			err = fmt.Errorf("the address %s is already used by %s", m.Address, at[m.Address])
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("member %q: %w", display.URL(entry), err))
			continue
		}
		seen[m.ID], at[m.Address] = true, m.ID
		members = append(members, m)
	}
	if errs != nil && strings.Contains(list, "@") { // a comma or an = may have split a password
		return members, fmt.Errorf("each member must be id=http://host:port, without credentials and with its own id and address, got %q",
			display.URL(list))
	}
	return members, errors.Join(errs...)
}

func parseMember(entry string) (Member, error) {
	id, address, ok := strings.Cut(entry, "=")
	if !ok {
		return Member{}, errors.New("a member must be id=http://host:port")
	}
	if err := CheckID(id); err != nil {
		return Member{}, err
	}
	address, err := ParseAddress(address)
	return Member{ID: id, Address: address, State: Active}, err
}
