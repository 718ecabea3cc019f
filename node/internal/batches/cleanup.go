package batches

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// firstCleanup is when a node first looks for what was deleted while it was down. It knows its cluster by then.
	firstCleanup = time.Minute
	// cleanupInterval is how often a node looks again.
	cleanupInterval = time.Hour
)

// markDeleted stores a tombstone for id, which is o or one of its result files, and has all nodes delete the data.
func (s *Service) markDeleted(ctx context.Context, o *object, id string) error {
	if err := s.Records.put(ctx, o.tombstone(id)); err != nil {
		return s.storeFault(err)
	}
	s.announceDeletion(ctx)
	return nil
}

// announceDeletion has all nodes look for new tombstones.
func (s *Service) announceDeletion(ctx context.Context) {
	s.usage.expire()
	chans.Notify(s.cleanupDue)
	_ = s.onPeers(func(ask asker) error { // a peer that misses this finds the tombstone at its next cleanup
		_, err := ask(ctx, query{CleanUp: true})
		return err
	})
}

// cleanUpUntilDone deletes data when it is due, until ctx ends.
func (s *Service) cleanUpUntilDone(ctx context.Context) {
	c := cleaner{Service: s, done: make(map[string]bool)}
	timer := time.NewTimer(firstCleanup)
	defer timer.Stop()
	for {
		select {
		case <-s.cleanupDue:
		case <-timer.C:
			timer.Reset(cleanupInterval)
			if own, _ := s.serve(ctx, query{Headers: true}); len(own.Jobs) == 0 { // a node without batches asks no peer
				continue
			}
		case <-ctx.Done():
			return
		}
		if err := c.run(ctx); err != nil && ctx.Err() == nil {
			s.Logger.WarnContext(ctx, "failed to delete the data of a file or batch", "error", err)
		}
	}
}

// cleaner deletes this node's share of the objects that are deleted or have expired.
type cleaner struct {
	*Service
	done map[string]bool // the IDs whose data is gone
}

func (c *cleaner) run(ctx context.Context) error {
	all, err := c.readCatalog(ctx)
	if err != nil {
		return err
	}
	done := make(map[string]bool)
	for _, o := range all.gone() {
		if !c.done[o.ID] {
			if err := c.remove(ctx, o); err != nil {
				return err
			}
		}
		done[o.ID] = true
	}
	c.done = done
	return nil
}

// gone returns the objects and result files whose data nothing needs any longer.
func (c *catalog) gone() (list []*object) {
	needed := make(map[string]bool) // the blobs of input files
	for _, o := range c.visible(Owner{}) {
		hasUnsent := o.Next < o.Lines && !c.deleted(o.resultFileID(errorsSuffix))
		needed[o.Content.Name] = needed[o.Content.Name] || IsBatchID(o.ID) && (!o.ended() || hasUnsent)
	}
	for _, o := range c.tombstones {
		list = append(list, o)
	}
	for _, o := range c.objects {
		if o.expired() && !c.deleted(o.ID) {
			list = append(list, o)
		}
	}
	return slices.DeleteFunc(list, func(o *object) bool { // a node that has not responded may run a batch of any file
		return hasForm(o.ID, filePrefix) && (needed[o.Content.Name] || c.partial != nil)
	})
}

// remove deletes the data of an object or a result file, and then its header.
func (c *cleaner) remove(ctx context.Context, o *object) error {
	if hasForm(o.ID, filePrefix) {
		return c.Records.remove(ctx, append(o.Content.parts(), headerKey(o.ID))...)
	}
	batch := o.header
	if !IsBatchID(o.ID) {
		batch.ID = batchOfFile(o.ID)
	}
	for n := 0; n < batch.Lines; n += maxQueryKeys {
		var keys []job.Key
		for line, err := range c.localJobs(ctx, batch.lineKeys(appendRange(nil, n, min(n+maxQueryKeys, batch.Lines)))) {
			if err != nil {
				return err
			}
			if line.Job != nil && (o.ID == batch.ID || succeeded(line.State) == strings.HasSuffix(o.ID, outputSuffix)) {
				keys = append(append(keys, restOf(line.State.Result).parts()...), line.Job.Request.Key())
			}
		}
		if err := c.Records.remove(ctx, keys...); err != nil {
			return err
		}
	}
	return c.Records.remove(ctx, headerKey(o.ID))
}
