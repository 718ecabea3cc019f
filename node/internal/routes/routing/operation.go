package routing

import (
	"bytes"
	"regexp"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
)

// graphQLStart matches the start of a GraphQL document inside a JSON string. Its group is the name of the first operation.
var graphQLStart = regexp.MustCompile(`^(?: |\\[nrt]|#[^\\]*\\[nr])*(?:\{|fragment |(?:query|mutation)\b *(\w*)(?: |\\[nrt])*[({@])`)

// rpcMembers holds the strings of a JSON body that describe a request of JSON-RPC or GraphQL. They keep their escapes.
type rpcMembers struct {
	version, method, tool []byte
	query, operationName  []byte
}

// set records a member of the outer object.
func (m *rpcMembers) set(name, value []byte) {
	switch string(name) {
	case "jsonrpc":
		m.version = value
	case "method":
		m.method = value
	case "query":
		m.query = value
	case "operationName":
		m.operationName = value
	}
}

// operation returns the zero Operation for a body of neither protocol.
func (m *rpcMembers) operation() kinds.Operation {
	if string(m.method) == "tools/call" || string(m.method) == `tools\/call` { // the version may follow arguments that were cut off
		return kinds.Operation{Name: operationName("tool", m.tool), Unordered: true}
	}
	if m.version != nil {
		return kinds.Operation{Name: operationName("rpc", m.method), Unordered: string(m.method) == "resources/read"}
	}
	name, isQuery := m.operationName, false
	if start := graphQLStart.FindSubmatch(m.query); start != nil {
		isQuery = !bytes.Contains(m.query, []byte("mutation")) // a document may have several operations
		if len(name) == 0 {
			name = start[1]
		}
	}
	return kinds.Operation{Name: operationName("graphql", name), Unordered: isQuery}
}

// operationName returns "" unless the name is short and printable. A client chooses it, and an operator's terminal shows it.
func operationName(protocol string, name []byte) string {
	const maxBytes = 64
	if len(name) == 0 || len(name) > maxBytes || bytes.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return ""
	}
	return protocol + " " + string(name)
}
