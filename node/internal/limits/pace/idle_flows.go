package pace

// Forget removes and returns an idle flow whose history no longer affects scheduling, so that the caller can drop it. It
// returns nil if there is none. Calling Forget twice per Add or Serve keeps idle flows from accumulating.
func (s *Share[T]) Forget() *Flow[T] {
	f := s.idleHead
	if f == nil || f.finish > s.Now() && f.sibling == nil { // a sibling keeps the history
		return nil
	}
	s.removeIdle(f)
	return f
}

// pushIdle appends f to the list of idle flows.
func (s *Share[T]) pushIdle(f *Flow[T]) {
	if f.prev = s.idleTail; f.prev != nil {
		f.prev.next = f
	} else {
		s.idleHead = f
	}
	s.idleTail = f
}

// removeIdle removes f from the list of idle flows if it is present.
func (s *Share[T]) removeIdle(f *Flow[T]) {
	if f.prev != nil {
		f.prev.next = f.next
	} else if s.idleHead == f {
		s.idleHead = f.next
	}
	if f.next != nil {
		f.next.prev = f.prev
	} else if s.idleTail == f {
		s.idleTail = f.prev
	}
	f.prev, f.next = nil, nil
}

func (s *Share[T]) isIdle(f *Flow[T]) bool { return f.prev != nil || s.idleHead == f }
