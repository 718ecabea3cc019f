package sessions

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
)

// HandOff empties the store during a shutdown. closed signals that the last session has ended, which an answer can delay
// beyond the end of work. Its transcript then gets the extra time. wait calls ended when nothing more moves.
func (s *Service) HandOff(work context.Context, closed <-chan struct{}, extra time.Duration, ended func()) (wait func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(work))
	emptied := s.Stop(ctx, closed)
	return func() {
		defer ended()
		defer cancel()
		<-closed
		select {
		case <-emptied:
		case <-time.After(extra):
			chans.Await(work, emptied)
		}
	}
}
