package fleetfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"regexp"
	"strings"

	"github.com/aquifer-fleet/aquifer/deploy"
)

var (
	// serverBlock matches consecutive servers of one of HAProxy's backends. The first group is the line that makes them
	// follow DNS, with its comments.
	serverBlock = regexp.MustCompile(`(?m)^(  default-server resolvers .*\n(?:  #.*\n)*)?((?:  server .*\n)+)`)
	// plainServers matches servers that the operator has not edited.
	plainServers = regexp.MustCompile(`^(  server \S+ \S+:(8088 port )?\d+\r?\n)*$`)
)

// writeFrontDoor puts a region's nodes into the two backends of its HAProxy file.
func (f *Fleet) writeFrontDoor(region string) error {
	name := "haproxy-" + region + ".cfg"
	before, err := f.readFile(name)
	text := before
	if errors.Is(err, fs.ErrNotExist) {
		text = strings.ReplaceAll(deploy.HAProxy, "haproxy.cfg", name)
	} else if err != nil {
		return err
	}
	lacksEdits := false
	text = serverBlock.ReplaceAllStringFunc(text, func(block string) string {
		parts := serverBlock.FindStringSubmatch(block)
		resolvers, lines := parts[1], parts[2]
		isSite := strings.Contains(lines, " port ")
		switch {
		case before == "":
			lines = ""
		case !strings.Contains(lines, "  server "+region+"-"): // a backend that the operator has added
			return block
		case resolvers == "" && strings.Contains(lines, ".static "):
			return block
		}
		static := ""
		for _, n := range f.nodesOf(region) {
			if strings.Contains(lines, "  server "+n.ID+" ") {
				continue
			}
			lacksEdits = lacksEdits || !plainServers.MatchString(lines)
			address := n.at(n.port)
			if isSite {
				address = fmt.Sprintf("%s port %d", n.at(8088), n.port)
			}
			lines += fmt.Sprintf("  server %s %s\n", n.ID, address)
			if resolvers != "" && net.ParseIP(n.host) == nil {
				static += fmt.Sprintf("  server %s.static %s backup\n", n.ID, address)
			}
		}
		return static + resolvers + lines
	})
	if lacksEdits {
		f.notef("%s has edited server lines, and the added ones lack those edits.", name)
	}
	return f.updateFile(name, before, text)
}
