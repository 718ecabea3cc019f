package sink

// spillSize is how much a spool that already uses the disk collects for one write. A small response never leaves memory.
const spillSize = Window / 8

// Keep makes a new spool keep every byte for later readers, beyond the window on d. Its writer then waits for no reader. If d
// cannot take the bytes, the spool goes on like any other, so the readers that it has lose nothing.
func (s *Spool) Keep(d *Disk) { s.disk, s.keep = d, true }

// Drop stops keeping the response. Its space is free when the last reader has closed. Drop must not run during a write.
func (s *Spool) Drop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keep = false
	s.trim()
}

// Flush moves a kept response out of memory. It returns the number of bytes that are kept, or false if the spool has dropped
// them. Only the writer may call it.
func (s *Spool) Flush() (size int64, ok bool) {
	s.spill(Window)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.total(), s.keep
}

// Shrink is Flush, unless the spool has little in memory.
func (s *Spool) Shrink() {
	s.mu.Lock()
	large := len(s.mem) > spillSize
	s.mu.Unlock()
	if large {
		s.spill(Window)
	}
}

// Size returns the number of bytes written.
func (s *Spool) Size() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.total()
}

// KeptBytes returns the number of bytes that the spool has for later readers, or still has on the disk for its present ones.
func (s *Spool) KeptBytes() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.keep {
		return int64(len(s.blocks)) * blockSize
	}
	return s.total() - s.first
}

// Forget frees the blocks that all readers have passed, but keeps those from offset on until Drop. Only the writer may call it.
func (s *Spool) Forget(offset int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.keep {
		offset = s.base
	}
	for _, r := range s.readers {
		offset = min(offset, r.offset)
	}
	if n := min((min(offset, s.base)-s.first)/blockSize, int64(len(s.blocks))); n > 0 {
		s.disk.release(s.blocks[:n])
		s.blocks, s.first = s.blocks[n:], s.first+n*blockSize
	}
}

// spill writes the memory of a spool that keeps its response to the disk, unless there is room for more bytes.
func (s *Spool) spill(more int) {
	if s.disk == nil {
		return
	}
	s.mu.Lock()
	keep, mem, at, blocks := s.keep, s.mem, s.base, s.blocks
	s.mu.Unlock()
	if size := len(mem) + more; !keep || size <= spillSize || size <= Window && at == 0 {
		return
	}
	blocks, err := s.disk.write(blocks, mem, at-s.first) // readers go on meanwhile, and none changes mem while keep is set
	s.mu.Lock()
	s.blocks = blocks
	if err == nil {
		s.base, s.mem = at+int64(len(mem)), mem[:0]
		if cap(mem) > Window/2 || more == Window {
			s.mem = nil
		}
	}
	s.mu.Unlock()
	if err != nil {
		s.Drop()
		s.disk.cfg.Failed(err)
	}
}

// write stores p as the bytes of a response from at on. It returns the response's blocks, also after an error.
func (d *Disk) write(blocks []block, p []byte, at int64) ([]block, error) {
	if at+int64(len(p)) > d.cfg.MaxResponseBytes {
		return blocks, ErrTooLarge
	}
	for len(p) > 0 {
		if at == int64(len(blocks))*blockSize {
			b, err := d.allocate()
			if err != nil {
				return blocks, err
			}
			blocks = append(blocks, b)
		}
		b, within := blocks[at/blockSize], at%blockSize
		n, err := b.file.WriteAt(p[:min(int64(len(p)), blockSize-within)], b.offset+within)
		if err != nil {
			return blocks, err
		}
		p, at = p[n:], at+int64(n)
	}
	return blocks, nil
}
