package llm

import "bytes"

// Usage is the number of tokens that a response reports.
type Usage struct{ Input, Output float64 }

const (
	maxUsageBytes = 256 << 10 // limit of one usage object, which may list many iterations
	maxTokens     = 1e9       // a larger count is not plausible
	maxNameBytes  = 32        // of a usage object's name, with the colon and white space after it
)

// scanner finds the usage objects in text that arrives in pieces, by the name before each opening brace. The same search works for
// a JSON document and for server-sent events, in constant memory. Generated text cannot match, because JSON escapes its quotes.
//
// Each count keeps its latest value. That is right for Anthropic's streams, whose counts are cumulative, and for an argument
// named usage in a tool call, which precedes the response's own usage.
type scanner struct {
	object usageObject
	tail   tail

	standard counts
	// native holds the statistics of a server's own API, which describe one completion.
	native  counts
	inArray bool // the body is an array of completions
}

func (s *scanner) scan(p []byte) {
	for at := 0; at < len(p); {
		if s.object.depth > 0 {
			at += s.capture(p[at:])
			continue
		}
		brace := bytes.IndexByte(p[at:], '{')
		if brace < 0 {
			break
		}
		s.open(p[:at+brace])
		at += brace + 1
	}
	s.tail.add(p)
}

// open starts a usage object if the text before a brace names one.
func (s *scanner) open(before []byte) {
	if len(before) < maxNameBytes { // the name may have begun in an earlier piece
		var joined [maxNameBytes]byte
		earlier := copy(joined[:], s.tail[len(s.tail)-maxNameBytes+len(before):])
		copy(joined[earlier:], before)
		before = joined[:]
	}
	name := before[len(before)-maxNameBytes:]
	for len(name) > 0 && isSeparator(name[len(name)-1]) {
		name = name[:len(name)-1]
	}
	switch {
	case endsWith(name, `"usage"`), endsWith(name, `"usageMetadata"`):
		s.object = usageObject{depth: 1}
	case endsWith(name, `"timings"`), endsWith(name, `"meta_info"`): // llama.cpp, SGLang
		s.object = usageObject{depth: 1, native: true}
	}
}

func isSeparator(c byte) bool { return c == ':' || c <= ' ' }

func endsWith(text []byte, suffix string) bool {
	return len(text) >= len(suffix) && string(text[len(text)-len(suffix):]) == suffix
}

// capture reads the start of p as part of the usage object, and stores the object's counts once it is complete. It returns the
// number of bytes that it has read.
func (s *scanner) capture(p []byte) int {
	o := &s.object
	for i, c := range p {
		switch o.add(c); {
		case o.size > maxUsageBytes:
			o.depth = 0
		case o.depth > 0:
			continue
		case o.native && s.inArray:
			s.native.add(o.result())
		case o.native:
			s.native = o.result()
		default:
			s.standard.update(o.result())
		}
		return i + 1
	}
	return len(p)
}
