// Package replay keeps the responses of aquifer run --resume, in one append-only file for each name.
//
// A call has a Key, and its n-th repeat in a run has the n-th Slot of that key. A failed call releases its slot, so that an SDK's
// retry does not count as a repeat.
//
// The key covers the method, the URL and the body, but no header. Two accounts that must not get each other's responses
// therefore need different names. Only complete, successful responses are saved, including streams. The file is
// NAME.responses in aquifer/runs under XDG_STATE_HOME.
package replay

import (
	"errors"
	"maps"
	"os"
	"slices"
	"sync"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/filelock"
	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
)

// Slot identifies one repeat of a call.
type Slot struct {
	Key    Key
	Repeat uint32 // from 0
}

// Log is a file as one run uses it. It is safe for concurrent use.
type Log struct {
	file   *os.File
	damage string
	kept   map[Key]uint32 // the first repeat after those that the file had at Open

	mu      sync.Mutex
	index   map[Slot]extent
	end     int64
	next    map[Key]uint32   // the first repeat that this run has not claimed
	free    map[Key][]uint32 // the released repeats
	yielded bool             // another run may have the file
}

// Open reads a file that Dir.Lock has returned. It drops a record that a crash has cut off, and skips damaged ones. Each record names
// its slot, so the others still answer the calls that they were kept for. The Log owns the file unless Open fails.
func Open(f *os.File) (*Log, error) {
	c, err := scan(f)
	if err != nil {
		return nil, err
	}
	l := &Log{file: f, index: c.index, end: c.end, next: make(map[Key]uint32), free: make(map[Key][]uint32)}
	l.kept = make(map[Key]uint32)
	for slot := range l.index {
		l.kept[slot.Key] = max(l.kept[slot.Key], slot.Repeat+1)
	}
	if err := l.repair(c.damaged); err != nil {
		return nil, err
	}
	return l, nil
}

// SkipKept counts every kept response as claimed. It is for a run that has lost its count of repeats.
func (l *Log) SkipKept() {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.Copy(l.next, l.kept)
}

// ClaimCall claims a slot of a call's CanonicalKeyOf. Earlier releases kept responses under KeyOf, and those slots come first.
func (l *Log) ClaimCall(method, url, contentType string, body []byte) Slot {
	exact, canonical := KeyOf(method, url, contentType, body), CanonicalKeyOf(method, url, contentType, body)
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.free[exact]) > 0 || l.next[exact] < l.kept[exact] {
		return l.claim(exact)
	}
	return l.claim(canonical)
}

// Claim returns the first slot of a key that is not claimed.
func (l *Log) Claim(key Key) Slot {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.claim(key)
}

func (l *Log) claim(key Key) Slot {
	if free := l.free[key]; len(free) > 0 {
		l.free[key] = free[1:]
		return Slot{key, free[0]}
	}
	l.next[key]++
	return Slot{key, l.next[key] - 1}
}

// Release undoes the Claim of a call that has failed.
func (l *Log) Release(slot Slot) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.free[slot.Key] = append(l.free[slot.Key], slot.Repeat)
	slices.Sort(l.free[slot.Key])
}

// Get returns the response of a slot. ok is false if there is none or if it is damaged.
func (l *Log) Get(slot Slot) (_ Response, ok bool) {
	l.mu.Lock()
	e, ok := l.index[slot]
	l.mu.Unlock()
	if !ok {
		return Response{}, false
	}
	return e.read(l.file)
}

// Replay returns the response of a call's slot, unless it is a failure that an earlier release has kept.
func (l *Log) Replay(slot Slot, call llm.Call) (_ Response, ok bool) {
	resp, ok := l.Get(slot)
	if ok && !resp.Successful(call) {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.index, slot) // so that Add may fill it
		return Response{}, false
	}
	return resp, ok
}

// Put keeps the response of a claimed slot. It survives a crash of the process at once, and a power cut after Close.
func (l *Log) Put(slot Slot, resp Response) error {
	record, err := encode(slot, resp)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, err := l.file.WriteAt(record, l.end); err != nil {
		_ = l.file.Truncate(l.end) // or the next Open reports what a shorter record leaves of this one
		return err
	}
	_, l.index[slot], _ = decodeHead(record, l.end)
	l.end += int64(len(record))
	return nil
}

// Add keeps a response in the first slot of a key that is neither claimed nor filled.
func (l *Log) Add(key Key, resp Response) error {
	for {
		slot := l.Claim(key)
		if _, filled := l.Get(slot); !filled {
			return l.Put(slot, resp)
		}
	}
}

// Yield syncs the file and lets another run lock it. The caller must not read or keep a response until Reclaim succeeds.
func (l *Log) Yield() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.yielded {
		return nil
	}
	l.yielded = true
	return errors.Join(l.file.Sync(), filelock.Unlock(l.file))
}

// Reclaim locks the file again after Yield, and reads what other runs have added. It reports whether this run has the file.
func (l *Log) Reclaim() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.yielded {
		return true
	}
	if err := filelock.TryLock(l.file); err != nil {
		return false
	}
	if stat, err := l.file.Stat(); err != nil || stat.Size() != l.end {
		current, err := Open(l.file)
		if err != nil {
			_ = filelock.Unlock(l.file) // Close releases it too
			return false
		}
		l.index, l.end = current.index, current.end
	}
	l.yielded = false
	return true
}

// Close syncs and closes the file.
func (l *Log) Close() error { return errors.Join(l.file.Sync(), l.file.Close()) }
