package admit

import (
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"
)

// SampleAge is how long readings are cached. Sampling more often would not be worth its cost.
const SampleAge = 250 * time.Millisecond

// Sources supplies a Sampler's readings. The functions are never called concurrently.
type Sources struct {
	// Usage returns the size of the store in bytes, and how long its oldest unsynced write has waited for fsync. The result may
	// itself be up to SampleAge old.
	Usage func() (bytes int64, syncLag time.Duration)
	// History returns Readings.History. It may be nil.
	History func() int64
	// Space returns the free and total bytes of the store's file system. While it fails, the Sampler keeps the last good
	// result.
	Space func() (free, volume int64, err error)
	// Memory returns the bytes in use by the process. nil means NeededMemory, which misses only memory allocated outside the Go
	// runtime.
	Memory func() int64
}

// Sampler takes readings on demand, at most once per SampleAge. It is safe for concurrent use: the first caller to find the
// readings stale refreshes them for all.
type Sampler struct {
	sources  Sources
	latest   atomic.Pointer[sample]
	admitted atomic.Int64 // bytes of jobs admitted since the latest sample

	sampling sync.Mutex // held while readings are refreshed
}

type sample struct {
	at time.Time
	// readings.Admitted holds the bytes admitted during the previous interval. They still count, because the store's reported
	// size may be one interval old and may not include the latest jobs.
	readings Readings
}

// NewSampler returns a Sampler that reads from s.
func NewSampler(s Sources) *Sampler {
	if s.Memory == nil {
		s.Memory = NeededMemory
	}
	return &Sampler{sources: s}
}

// Read returns readings that are at most SampleAge old. If another caller is refreshing them or a source hangs, Read returns the
// previous readings instead of waiting.
func (s *Sampler) Read(now time.Time) Readings {
	latest := s.latest.Load()
	if latest == nil || now.Sub(latest.at) >= SampleAge {
		latest = s.refresh(latest, now)
	}
	r := latest.readings
	r.Admitted = max(r.Admitted+s.admitted.Load(), 0) // bytes may be taken back after they have already aged out
	return r
}

// Add counts bytes of accepted jobs that the last reading did not include. A negative value takes back the bytes of a job that
// was not stored.
func (s *Sampler) Add(bytes int64) { s.admitted.Add(bytes) }

func (s *Sampler) refresh(last *sample, now time.Time) *sample {
	if last == nil {
		s.sampling.Lock()
		defer s.sampling.Unlock()
		return s.take(nil, now)
	}
	if !s.sampling.TryLock() {
		return last
	}
	taken := make(chan *sample, 1)
	go func() {
		next := s.take(last, now)
		s.sampling.Unlock()
		taken <- next
	}()
	select {
	case next := <-taken:
		return next
	case <-time.After(SampleAge): // a stalled disk blocks the sources, and must not block a caller that needs no disk
		return last
	}
}

// take reads the sources, unless another caller has replaced last. The caller holds s.sampling.
func (s *Sampler) take(last *sample, now time.Time) *sample {
	if latest := s.latest.Load(); latest != last {
		return latest
	}
	next := &sample{at: now}
	next.readings.Admitted = s.admitted.Swap(0)
	next.readings.Memory = s.sources.Memory()
	next.readings.DB, next.readings.SyncLag = s.sources.Usage()
	if s.sources.History != nil {
		next.readings.History = min(s.sources.History(), next.readings.DB)
	}
	free, volume, err := s.sources.Space()
	switch {
	case err == nil:
		next.readings.Free, next.readings.Volume = free, volume
	case last != nil: // stale values are better than none
		next.readings.Free, next.readings.Volume = last.readings.Free, last.readings.Volume
	}
	s.latest.Store(next)
	return next
}

// Expire makes the next Read take new readings. Call it after changing resource use, for example by a garbage collection.
func (s *Sampler) Expire() {
	if latest := s.latest.Load(); latest != nil {
		s.latest.CompareAndSwap(latest, &sample{readings: latest.readings})
	}
}

// NeededMemory returns the bytes that the Go runtime has mapped, minus released and free heap. Free heap is excluded because it
// is available for new jobs, and the runtime keeps it for minutes after a peak.
func NeededMemory() int64 {
	classes := [...]metrics.Sample{
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
	}
	metrics.Read(classes[:])
	return int64(classes[0].Value.Uint64() - classes[1].Value.Uint64() - classes[2].Value.Uint64())
}
