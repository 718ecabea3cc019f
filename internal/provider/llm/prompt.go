package llm

import (
	"bytes"
	"math/bits"
	"strings"

	"github.com/cespare/xxhash/v2"
)

const (
	// BlockTokens is the estimated size of one of Prompt.Blocks.
	BlockTokens = 256
	blockBytes  = BlockTokens * bytesPerToken
)

// Prompt identifies a request's prompt and each of its prefixes, without its text.
type Prompt struct {
	// Blocks has one hash for each full block. A hash covers all earlier blocks too.
	Blocks []uint64
	// Tokens is the estimated size of the prompt.
	Tokens int
	// Messages is the length of the conversation. It is 0 for a prompt of plain text.
	Messages int
	// Whole is a hash of all messages. Earlier[i] is that hash without the last i+1 of them, or 0.
	Whole   uint64
	Earlier [4]uint64
}

// Salt makes the prompt match only those with the same salts.
func (p *Prompt) Salt(salt uint64) {
	p.Whole ^= salt
	for _, hashes := range [][]uint64{p.Blocks, p.Earlier[:]} {
		for i, hash := range hashes {
			if hash != 0 {
				hashes[i] ^= salt
			}
		}
	}
}

// The sections of a prompt, in the order in which a model reads them. A request may have them in any order.
const (
	toolsSection = iota
	systemSection
	conversationSection
	sections
)

// sectionOf returns the section that a member of a request belongs to. The "input" of an embedding or of speech is never cached.
func sectionOf(name []byte, url string) (section int, ok bool) {
	switch string(name) {
	case `"tools"`, `"functions"`, `"toolConfig"`:
		return toolsSection, true
	case `"system"`, `"instructions"`, `"systemInstruction"`, `"system_instruction"`:
		return systemSection, true
	case `"messages"`, `"contents"`, `"prompt"`:
		return conversationSection, true
	case `"input"`:
		return conversationSection, strings.Contains(url, "/responses") || strings.Contains(url, "/interactions")
	case `"input_extra"`: // llama.cpp's /infill
		return toolsSection, true
	case `"input_prefix"`:
		return systemSection, true
	case `"input_suffix"`:
		return conversationSection, true
	case `"context"`: // Ollama's earlier turns, as token numbers
		return systemSection, generatesNatively(url)
	case `"text"`, `"input_ids"`, `"inputs"`: // SGLang and TGI
		return conversationSection, generatesNatively(url)
	}
	return 0, false
}

func generatesNatively(url string) bool {
	_, action := splitAction(url)
	return action == "generate" || action == "generate_stream"
}

// HashPrompt hashes the prompt of a request whose body is decoded. It returns the zero Prompt unless the body is a JSON object.
//
// Only the texts count, and not the JSON around them. Clients move their cache markers to the latest message, and change a message
// between a string and a list of blocks to do so.
func HashPrompt(url string, body []byte) Prompt {
	at := skipSpace(body, 0)
	if at == len(body) || body[at] != '{' {
		return Prompt{}
	}
	h := promptHasher{url: url}
	for i := range h.sections {
		h.sections[i].digest.Reset()
	}
	for at < len(body) {
		end := at + 1
		switch c := body[at]; {
		case c == '"':
			if end = stringEnd(body, at); end == 0 {
				return Prompt{}
			}
			if next := skipSpace(body, end); next < len(body) && body[next] == ':' {
				h.setName(body[at:end])
			} else {
				h.addString(body[at:end])
			}
		case c == '{' || c == '[':
			h.open(c)
		case c == '}' || c == ']':
			if h.depth--; h.depth == 0 {
				return h.prompt()
			}
		case c == '-' || '0' <= c && c <= '9':
			for end < len(body) && inNumber(body[end]) {
				end++
			}
			if h.counts() { // a prompt may be a list of token numbers
				h.current.addText(body[at:end])
			}
		}
		at = end
	}
	return Prompt{}
}

// promptHasher accumulates a Prompt from the tokens of a JSON object.
type promptHasher struct {
	url      string
	sections [sections]section
	current  *section // nil in a member that is not part of the prompt
	messages int
	earlier  [4]uint64 // Prompt.Earlier
	depth    int       // open objects and arrays
	name     []byte    // the latest member name, with its quotes
	// markerDepth is the depth of the cache marker that is being skipped, or 0.
	markerDepth int
	salt        uint64 // the hash of cache_salt, or 0
}

func (h *promptHasher) setName(name []byte) {
	h.name = name
	if h.depth <= h.markerDepth {
		h.markerDepth = 0
	}
	switch {
	case h.depth == 1:
		h.current = nil
		if i, ok := sectionOf(name, h.url); ok {
			h.current = &h.sections[i]
		}
	case h.markerDepth == 0 && (string(name) == `"cache_control"` || string(name) == `"cachePoint"`):
		h.markerDepth = h.depth
	}
}

func (h *promptHasher) open(bracket byte) {
	h.depth++
	if bracket == '{' && h.depth == 3 && h.current == &h.sections[conversationSection] {
		if h.messages++; h.messages > 1 {
			copy(h.earlier[1:], h.earlier[:])
			h.earlier[0] = h.current.digest.Sum64()
		}
	}
}

// counts reports whether the current value is part of the prompt.
func (h *promptHasher) counts() bool {
	return h.current != nil && (h.markerDepth == 0 || h.depth < h.markerDepth)
}

func (h *promptHasher) addString(v []byte) {
	switch {
	case h.depth == 1 && string(h.name) == `"cache_salt"`:
		h.salt = xxhash.Sum64(v)
	case !h.counts(), string(h.name) == `"type"`: // not text of the prompt
	case len(v) < blockBytes && bytes.HasPrefix(v, []byte(billingLine)): // not cached
	case isAttachment(h.name, v):
		h.current.addAttachment(v)
	default:
		h.current.addText(v[1 : len(v)-1])
	}
}

// prompt joins the sections. Each block's hash comes to depend on the whole of the earlier sections.
func (h *promptHasher) prompt() Prompt {
	p := Prompt{Messages: h.messages, Whole: h.sections[conversationSection].digest.Sum64(), Earlier: h.earlier}
	var before uint64
	for i := range h.sections {
		s := &h.sections[i]
		for j := range s.blocks {
			s.blocks[j] ^= before
		}
		if p.Blocks == nil {
			p.Blocks = s.blocks
		} else {
			p.Blocks = append(p.Blocks, s.blocks...)
		}
		p.Tokens += s.size / bytesPerToken
		before = bits.RotateLeft64(before^s.digest.Sum64(), 1)
	}
	p.Salt(h.salt)
	return p
}

// section hashes one section of a prompt.
type section struct {
	digest xxhash.Digest
	blocks []uint64
	size   int // bytes
}

func (s *section) addText(text []byte) {
	for len(text) > 0 {
		n := min(len(text), blockBytes-s.size%blockBytes)
		_, _ = s.digest.Write(text[:n]) // never fails
		text, s.size = text[n:], s.size+n
		if s.size%blockBytes == 0 {
			s.blocks = append(s.blocks, s.digest.Sum64())
		}
	}
}

// addAttachment hashes all of an inline image or file, but gives it the size of attachmentTokens.
func (s *section) addAttachment(data []byte) {
	_, _ = s.digest.Write(data) // never fails
	s.addText(make([]byte, attachmentBytes))
}
