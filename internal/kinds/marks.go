package kinds

import "slices"

// maxMarks bounds the size of Marks.
const maxMarks = 16

// Marks tell some URLs from others. Each is a shape with a word, such as a GET of two segments of which the second is "events". Unlike the
// ID of a Kind, it means the same on every node.
type Marks []uint32

// MarksOf returns marks that match the given URLs, and none of the others. It uses the most general words that do. It omits a URL that
// has no word of its own.
func MarksOf(urls, others []*URL) (marks Marks) {
	taken := make(map[uint32]bool)
	for _, u := range others {
		for _, word := range u.words {
			taken[u.mark(word)] = true
		}
	}
	for _, u := range urls {
		at := slices.IndexFunc(u.words[:], func(word uint16) bool { return word != 0 && !taken[u.mark(word)] })
		if at >= 0 && len(marks) < maxMarks && !marks.Match(u) {
			marks = append(marks, u.mark(u.words[at]))
		}
	}
	return marks
}

// Match reports whether a URL has one of the marks.
func (m Marks) Match(u *URL) bool {
	return slices.ContainsFunc(u.words[:], func(word uint16) bool { return slices.Contains(m, u.mark(word)) })
}

func (u *URL) mark(word uint16) uint32 {
	mark := uint32(u.shape.method)<<24 | uint32(u.shape.depth)<<18 | uint32(word)
	if u.shape.hasExtension {
		mark |= 1 << 17
	}
	if u.shape.hasQuery {
		mark |= 1 << 16
	}
	return mark
}
