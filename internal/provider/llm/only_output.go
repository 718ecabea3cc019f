package llm

// Mark is the state of an Inspector between two pieces of a body.
type Mark struct {
	events           int
	standard, native counts
	isOutput         bool // the stream is between two events of its output
}

// Mark returns the current state, for OnlyOutputSince.
func (r *Inspector) Mark() Mark {
	e, s := &r.events, &r.usage
	generating := e.output && !e.closed && e.failure == nil && !e.opaque && r.decoder == nil
	return Mark{
		events: e.count, standard: s.standard, native: s.native,
		isOutput: generating && s.object.depth == 0 && s.tail.endsEvent(e.format),
	}
}

// OnlyOutputSince reports whether the body has had nothing but whole events of generated output since m, and how many.
// An Inspector then finds the same if each of them is replaced by Format.EmptyEvent, unless they end the body.
func (r *Inspector) OnlyOutputSince(m Mark) (events int, ok bool) {
	now := r.Mark()
	sameUsage := now.standard == m.standard && now.native == m.native
	return now.events - m.events, m.isOutput && now.isOutput && sameUsage
}

func (t *tail) endsEvent(f Format) bool {
	switch f {
	case SSE:
		return endsWith(t[:], "\n\n") || endsWith(t[:], "\n\r\n")
	case JSONLines:
		return endsWith(t[:], "\n")
	}
	return false
}

// EmptyEvent returns an event without content, or "" if OnlyOutputSince finds no events in the format.
func (f Format) EmptyEvent() string {
	switch f {
	case SSE:
		return "data:\n\n"
	case JSONLines:
		return "{}\n"
	}
	return ""
}
