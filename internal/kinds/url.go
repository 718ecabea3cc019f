package kinds

import (
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// The words of a URL are its first segments, its extension, the names and the values of its first parameters, and its subject.
const (
	maxSegments, maxParameters = 4, 4
	maxWords                   = maxSegments + 1 + 2*maxParameters + 1
)

// maxDepth is the number of segments beyond which URLs have the same shape.
const maxDepth = 6

// URL holds the hashes by which a request's kind is found. It keeps no text of the path or the query.
type URL struct {
	ID    uint64 // of the whole URL; never 0
	shape shape
	words words

	Operation  Operation // set by the caller of Parse
	OrderScope uint64    // likewise; a write keeps its order only among those with the same value
}

// Operation is what the body of a JSON-RPC or GraphQL request asks for.
type Operation struct {
	Name      string // such as "tool search"; may be empty
	Unordered bool   // it may pass its sender's earlier requests, although it is a POST
}

// shape is what all URLs of a kind have in common. There are only a few hundred shapes.
type shape struct {
	method, depth          uint8
	hasExtension, hasQuery bool
}

// words lists the most general words first, and ends with zeros.
type words [maxWords]uint16

// The places of a word besides the positions of segments.
const extensionPlace, parameterPlace = maxSegments, maxSegments + 1

func wordOf(place uint8, text string) uint16 {
	return max(uint16(xxhash.Sum64String(text))+uint16(place), 1) //nolint:gosec // a hash
}

func (w *words) has(word uint16) bool { return slices.Contains(w[:], word) }

// Parse describes a request. target is its path and query. subject is a hash of what it addresses, such as the operation in its body.
func Parse(method, target string, subject uint32) URL {
	path, query, _ := strings.Cut(target, "?")
	path = strings.Trim(path, "/")
	u := URL{ID: xxhash.Sum64String(target) | 1, shape: shape{method: methodNumber(method), hasQuery: query != ""}}
	found := u.words[:0]
	add := func(place uint8, text string) { found = append(found, wordOf(place, text)) }
	for segment, rest := "", path; rest != "" && u.shape.depth < maxDepth; u.shape.depth++ {
		if segment, rest, _ = strings.Cut(rest, "/"); u.shape.depth < maxSegments {
			add(u.shape.depth, segment)
		}
	}
	if dot := strings.LastIndexByte(path, '.'); dot > strings.LastIndexByte(path, '/') {
		u.shape.hasExtension = true
		add(extensionPlace, path[dot:])
	}
	for parameter, n := "", 0; query != "" && n < maxParameters; n++ {
		parameter, query, _ = strings.Cut(query, "&")
		name, _, _ := strings.Cut(parameter, "=")
		add(parameterPlace, name)
		add(parameterPlace, parameter)
	}
	u.words[len(found)] = uint16(subject >> 16)
	return u
}

// GitFetch returns u as a request of one of two kinds: clones, or the fetches that update one and are mostly small. The requests of each
// compete for the same processors, whatever their repository.
func GitFetch(u URL, updates bool) URL {
	return URL{ID: u.ID, shape: shape{method: math.MaxUint8, hasQuery: updates}}
}

func methodNumber(method string) uint8 {
	switch method {
	case http.MethodGet:
		return 1
	case http.MethodHead, http.MethodOptions:
		return 2
	case http.MethodPost:
		return 3
	case http.MethodPut, http.MethodPatch, http.MethodDelete:
		return 4
	}
	return 0
}
