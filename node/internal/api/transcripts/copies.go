package transcripts

import (
	"context"
	"errors"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// Copies is the node's part in keeping second copies of transcripts.
type Copies interface {
	// Unsettled returns an error while the node's store must not be taken for complete.
	Unsettled() error
	// Delete deletes the copies that the node holds of a transcript, and reports whether there was one.
	Delete(ctx context.Context, key transcript.Key) (bool, error)
}

func (rd *Reader) unsettled() error {
	if rd.Copies == nil {
		return nil
	}
	return rd.Copies.Unsettled()
}

// deleteHere deletes a transcript from this node's store, and its copy if this node holds that.
func (rd *Reader) deleteHere(ctx context.Context, key transcript.Key) (found bool, err error) {
	if rd.Copies != nil {
		found, err = rd.Copies.Delete(ctx, key)
	}
	own, failure := rd.Server.DeleteTranscript(ctx, key)
	return found || own, errors.Join(err, failure)
}
