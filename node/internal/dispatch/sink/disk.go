package sink

import (
	"errors"
	"os"
	"sync"
)

// blockSize is the unit in which spools get space.
const blockSize = 64 << 10

// emptyBlock is never modified.
var emptyBlock [blockSize]byte

// The reasons for which a spool stops keeping its response, besides the errors of the file.
var (
	ErrTooLarge = errors.New("the response is too large")
	ErrFull     = errors.New("the spool is full")
)

// DiskConfig configures a Disk.
type DiskConfig struct {
	// MaxBytes limits all spools together, and MaxResponseBytes each one.
	MaxBytes, MaxResponseBytes int64
	// Create returns an empty file that goes away when it is closed.
	Create func() (*os.File, error)
	// MayGrow reports whether the volume has room for a file of this size to grow.
	MayGrow func(size int64) bool
	// Evict drops a spool that has ended, and returns false if there is none.
	Evict func() bool
	// Failed reports why a spool has stopped keeping its response.
	Failed func(error)
}

// Disk is the space of the spools that keep their responses. They share one temporary file, so that their number is not limited by
// file descriptors. The file exists only while a block is in use. A Disk is safe for concurrent use.
type Disk struct {
	cfg DiskConfig

	mu   sync.Mutex // guards what follows
	file *os.File
	size int64
	free []int64 // the offsets of unused blocks
}

// NewDisk returns an empty Disk.
func NewDisk(c DiskConfig) *Disk { return &Disk{cfg: c} }

// Bytes returns the size of the file.
func (d *Disk) Bytes() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.size
}

// block is a part of the file. The file stays open while the block is in use.
type block struct {
	file   *os.File
	offset int64
}

// allocate returns a block, if necessary at the cost of spools that have ended. The caller must hold no lock.
func (d *Disk) allocate() (block, error) {
	for {
		if b, err := d.tryAllocate(); !errors.Is(err, ErrFull) || !d.cfg.Evict() {
			return b, err
		}
	}
}

func (d *Disk) tryAllocate() (b block, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n := len(d.free) - 1; n >= 0 {
		b, d.free = block{d.file, d.free[n]}, d.free[:n]
		return b, nil
	}
	if d.size+blockSize > d.cfg.MaxBytes || !d.cfg.MayGrow(d.size) {
		return b, ErrFull
	}
	if d.file == nil {
		if d.file, err = d.cfg.Create(); err != nil {
			return b, err
		}
	}
	d.size += blockSize
	return block{d.file, d.size - blockSize}, nil
}

// release erases blocks and frees them. The file may outlast them for as long as the node runs.
func (d *Disk) release(blocks []block) {
	for _, b := range blocks {
		_, _ = b.file.WriteAt(emptyBlock[:], b.offset) // after a failure, the block's next use overwrites it
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, b := range blocks {
		d.free = append(d.free, b.offset)
	}
	if int64(len(d.free))*blockSize == d.size {
		_ = d.file.Close() // nothing in it is needed
		d.file, d.size, d.free = nil, 0, nil
	}
}
