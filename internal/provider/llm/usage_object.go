package llm

import "bytes"

const maxMemberBytes = 48

// usageObject reads the counts of one usage object byte by byte, and the details in the objects within it. It allocates nothing,
// because some providers put one in every event.
type usageObject struct {
	size, depth int32                // the bytes so far, and their open braces
	member      [maxMemberBytes]byte // the current name and value, without white space; a longer one is no count
	memberSize  int32

	native            bool // see scanner.native
	inString, escaped bool
	inIterations      bool // the object at depth 2 is one of Anthropic's iterations

	counts, iterations counts
}

func (o *usageObject) add(c byte) {
	o.size++
	switch {
	case o.inString:
		o.inString = c != '"' || o.escaped
		o.escaped = c == '\\' && !o.escaped
	case c == '"':
		o.inString = true
	case c == '{', c == '}', c == ',':
		o.endMember(c)
		return
	case c <= ' ':
		return
	}
	if o.memberSize < maxMemberBytes {
		o.member[o.memberSize] = c
	}
	o.memberSize++
}

// endMember reads the text before a brace or a comma.
func (o *usageObject) endMember(c byte) {
	name, value, named := bytes.Cut(o.member[:min(o.memberSize, maxMemberBytes)], []byte(":"))
	if named && o.depth == 1 {
		o.inIterations = string(name) == `"iterations"`
	}
	if k := counterOf(name); k != noCounter && o.memberSize <= maxMemberBytes {
		o.store(k, value)
	}
	o.memberSize = 0
	switch c {
	case '{':
		o.depth++
	case '}':
		o.depth--
	}
}

func (o *usageObject) store(k counter, value []byte) {
	isDetail := k == cachedTokens || k == reasoningTokens // as in OpenAI's prompt_tokens_details
	switch {
	case o.depth == 2 && o.inIterations:
		o.iterations.addText(k, string(value))
	case o.counts.get(k) > 0: // a gateway repeats a count under another name
	case o.depth == 1, o.depth == 2 && isDetail:
		o.counts.addText(k, string(value))
	}
}

// result returns the counts of a complete object.
func (o *usageObject) result() counts {
	c := o.counts
	for k := range counters { // the top level omits the iterations that compact the context or ask another model
		if sum := o.iterations.get(k); sum > c.get(k) {
			c.set(k, sum)
		}
	}
	if c.has(promptTokens) { // a gateway that sends both formats includes the cache in prompt_tokens
		c.set(inputTokens, c.get(promptTokens))
		c.reported &^= 1<<cacheWriteTokens | 1<<cacheReadTokens
	}
	if c.has(completionTokens) {
		c.set(outputTokens, c.get(completionTokens))
	}
	if c.has(reusedTokens) {
		c.set(inputTokens, c.get(inputTokens)+c.get(reusedTokens))
		c.set(cachedTokens, c.get(reusedTokens))
	}
	return c
}
