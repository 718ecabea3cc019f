package transcriptcopy

import "context"

// The percentages of HolderConfig.Room at which the holder acts. Above 100, it deletes each copy that changes.
const (
	// From fullPercent on, wards resend nothing. The rest is for new messages and sessions.
	fullPercent = 70
	// Above highPercent, the copies that have been idle for longest are evicted, down to lowPercent.
	highPercent, lowPercent = 90, 80
	// urgentPercent replaces highPercent for a ward that may have died, whose copies may be the only ones.
	urgentPercent = 200
)

// Usage returns the bytes that the copies take on disk, and in memory that the Go runtime may not account for.
func (h *Holder) Usage() (disk, memory int64) {
	for _, s := range h.all() {
		d, m := s.log.Usage()
		disk, memory = disk+d, memory+m
	}
	return disk, memory
}

func (h *Holder) usedPercent() int64 {
	var live int64
	for _, s := range h.all() {
		live += s.log.LiveBytes()
	}
	if room := h.Room(); room > 0 {
		return live * 100 / room
	}
	return 100 + live
}

func (h *Holder) makeRoom(ctx context.Context) {
	stores := h.all()
	if len(stores) == 0 {
		return
	}
	used := h.usedPercent()
	for _, s := range stores {
		limit := int64(highPercent)
		if s.quiet() {
			limit = urgentPercent
		}
		if used <= limit || s.sealed.Load() || s.count.Load() == 0 {
			continue
		}
		evicted, err := s.target.Evict(ctx, 100-100*lowPercent/used)
		_ = s.exclusive(ctx, func() error { // fails only when the node stops
			s.lacking = append(s.lacking, evicted...)
			return nil
		})
		if _, due := s.warnings.Allow(countInterval); due && len(evicted) > 0 {
			h.Logger.WarnContext(ctx, "the disk is short of room; deleted copies of transcripts",
				"node", s.Ward, "copies", len(evicted), "error", err)
		}
		_, _ = s.list(ctx) // the store logs its own failures
	}
}
