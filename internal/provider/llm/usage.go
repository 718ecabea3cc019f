package llm

import "bytes"

// Usage is the number of tokens that a response reports.
type Usage struct{ Input, Output float64 }

const (
	maxUsageBytes = 4 << 10 // limit of one usage object
	maxTokens     = 1e9     // a larger count is not plausible
)

// scanner finds the objects that follow the name "usage" or "usageMetadata" in text that arrives in pieces. The same
// search works for a JSON document and for server-sent events, in constant memory. Generated text cannot match, because JSON
// escapes its quotes.
//
// Each count keeps its latest value. That is right for Anthropic's streams, whose counts are cumulative, and for an argument
// named usage in a tool call, which precedes the response's own usage.
type scanner struct {
	matched int // how many bytes of usageName have matched
	object  usageObject
	tail    tail

	input, cacheWrite, cacheRead, output, thoughts float64
	cached, reasoning                              float64 // parts of input and output
	found, statesCached                            bool
}

// usageName is Gemini's name. The other providers' name ends after shortName bytes.
const (
	usageName = `"usageMetadata"`
	shortName = len(`"usage`)
)

func (s *scanner) scan(p []byte) {
	s.tail.add(p)
	for len(p) > 0 {
		if s.matched == 0 { // skips to the name, or else to the bytes that may be its start
			if at := bytes.Index(p, []byte(usageName[:shortName])); at >= 0 {
				s.matched, p = shortName, p[at+shortName:]
				continue
			}
			p = p[max(len(p)-shortName, 0):]
		}
		if s.object.depth > 0 || s.matched == len(usageName) && p[0] == '{' {
			p = s.capture(p)
		} else {
			s.match(p[0])
			p = p[1:]
		}
	}
}

// match advances through the name and what separates it from its value.
func (s *scanner) match(c byte) {
	named := s.matched == len(usageName)
	switch {
	case named && (c == ':' || c == ' ' || c == '\t' || c == '\r' || c == '\n'): // skip to the value
	case !named && c == usageName[s.matched]:
		s.matched++
	case c == '"' && s.matched == shortName:
		s.matched = len(usageName)
	case c == '"':
		s.matched = 1
	default:
		s.matched = 0
	}
}

// capture reads the start of p as part of the usage object, and stores the object's counts once it is complete. It returns the
// rest of p.
func (s *scanner) capture(p []byte) []byte {
	o := &s.object
	for i, c := range p {
		if o.add(c); o.depth > 0 && o.size <= maxUsageBytes {
			continue
		}
		if o.depth == 0 {
			s.keep(&s.input, o.prompt, o.input)
			s.keep(&s.output, o.completion, o.output)
			s.keep(&s.thoughts, o.thoughts)
			s.cached, s.reasoning = o.cached.tokens, o.reasoning.tokens
			if !o.prompt.reported { // a gateway that sends both formats includes the cache in prompt_tokens
				s.keep(&s.cacheWrite, o.cacheWrite)
				s.keep(&s.cacheRead, o.cacheRead)
				s.statesCached = s.statesCached || o.cacheRead.reported
			}
			s.statesCached = s.statesCached || o.cached.reported
		}
		s.matched, *o = 0, usageObject{}
		return p[i+1:]
	}
	return nil
}

// keep stores the first of the counts that is reported.
func (s *scanner) keep(to *float64, counts ...count) {
	for _, c := range counts {
		if c.reported {
			*to, s.found = c.tokens, true
			return
		}
	}
}
