package batches

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

// selection says which results of a batch to write.
type selection struct {
	successes, failures bool
	// skipMissing omits a line whose job no node has. Otherwise that is an error, so that no reader takes a part for the whole.
	skipMissing bool
}

// writeResults writes the selected results of a batch in input order.
func (s *Service) writeResults(ctx context.Context, w io.Writer, o *object, sel selection) error {
	out := bufio.NewWriterSize(w, 32<<10)
	write := func(r *result) (err error) {
		if r.succeeded() && sel.successes || !r.succeeded() && sel.failures {
			_, err = s.writeResult(ctx, out, r)
		}
		return err
	}
	for n := 0; n < o.Next; {
		found, lookupErr := s.lookUp(ctx, query{Keys: o.lineKeys(appendRange(nil, n, min(n+maxQueryKeys, o.Next)))})
		for _, line := range found {
			var err error
			switch {
			case line.Job != nil && line.State.Phase().Ended():
				err = write(o.resultOf(n, line.Snapshot))
			case !o.Open.has(n) && (!sel.skipMissing || lookupErr != nil):
				err = notOnAnyNode(fmt.Sprintf("the result of line %d", n+1), lookupErr)
			}
			if err != nil {
				return err
			}
			n++
		}
	}
	if o.ended() && sel.failures {
		if err := s.eachUnsent(ctx, o, write); err != nil {
			return err
		}
	}
	return out.Flush()
}

// eachUnsent calls use with the result of each line that a batch has not reached. It skips them once the input file has expired.
func (s *Service) eachUnsent(ctx context.Context, o *object, use func(*result) error) error {
	if time.Now().UnixMilli() >= o.ContentUntil {
		return nil
	}
	input := s.readInput(ctx, &o.header)
	for n := o.Next; n < o.Lines; n++ {
		line, err := input.line(n)
		if err == nil {
			err = use(o.unsent(n, line))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readInput returns a reader of a batch's lines, which checkInput has accepted.
func (s *Service) readInput(ctx context.Context, h *header) *lineReader {
	return newLineReader(s.readBlob(ctx, h.Content), batchwire.MaxFileBytes+lineOverhead)
}

// byteCounter is a writer that only counts.
type byteCounter int64

func (c *byteCounter) Write(p []byte) (int, error) {
	*c += byteCounter(len(p))
	return len(p), nil
}
