package nodetest

import (
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Death is a kind of crash: a way in which a node ends with no chance to clean up.
type Death int

const (
	// ProcessDeath simulates kill -9. All written data survives, and the process's connections are reset.
	ProcessDeath Death = iota + 1
	// PowerCut simulates a power failure. Only synced data survives, and remote hosts are not notified.
	PowerCut
	// TornPowerCut is a PowerCut in which some unsynced blocks and directory entries survive. The choice is pseudo-random and the
	// same in every run.
	TornPowerCut
	// ProcessDeathWithFIN is a ProcessDeath that resets only the connections with unread data. The others end with a FIN, as on Linux.
	ProcessDeathWithFIN
)

// String returns the name of the crash kind for test output.
func (d Death) String() string {
	return [...]string{"no death", "process death", "power cut", "torn power cut", "process death with FIN"}[d]
}

// survivingPercent returns the percentage of unsynced data that survives the crash.
func (d Death) survivingPercent() int { return [...]int{100, 100, 0, 50, 100}[d] }

// silent reports whether the machine goes down too, so that remote hosts are not notified.
func (d Death) silent() bool { return d != ProcessDeath && d != ProcessDeathWithFIN }

// DiskSize is the initial size of a Disk, in bytes.
const DiskSize = 256 << 20

// Disk is a node's simulated disk. It outlives the processes that use it.
type Disk struct {
	mu   sync.Mutex // guards the fields below and the file sizes in fs
	fs   *diskFS
	size int64
	tap  func()
	// crashes counts the crashes so far.
	crashes uint64
	// stuck blocks syncs. unstuck wakes them.
	stuck   bool
	unstuck sync.Cond
	// writes and syncs are the errors to inject into those operations, or nil for none.
	writes, syncs error
}

// NewDisk returns an empty disk.
func NewDisk() *Disk {
	d := &Disk{size: DiskSize}
	d.unstuck.L = &d.mu
	d.fs = &diskFS{MemFS: vfs.NewCrashableMem(), disk: d, files: make(map[string]*int64)}
	return d
}

// FS returns the disk's current file system, for a process that is starting.
func (d *Disk) FS() vfs.FS {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.fs
}

// Resize sets the size of the disk. A disk that is smaller than its contents is full.
func (d *Disk) Resize(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.size = bytes
}

// Tap sets a hook that runs before every write and sync, on the goroutine that performs it. Tap(nil) removes the hook.
func (d *Disk) Tap(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tap = f
}

// Stick(true) makes syncs block, as on a failing disk, until Stick(false) is called. Data written meanwhile is not durable.
func (d *Disk) Stick(stuck bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stuck = stuck
	d.unstuck.Broadcast()
}

// Break makes writes and syncs fail with the given errors. A nil error lets that operation succeed. A failed operation has no
// effect.
func (d *Disk) Break(writes, syncs error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.writes, d.syncs = writes, syncs
}

// Used returns the total size of the files, in bytes.
func (d *Disk) Used() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.fs.used
}

// crash replaces the file system with a clone that holds only the data that survives the crash. The killed process keeps using the
// old file system, which nothing else reads.
func (d *Disk) crash(by Death) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.crashes++
	cfg := vfs.CrashCloneCfg{UnsyncedDataPercent: by.survivingPercent(), RNG: rand.New(rand.NewPCG(uint64(d.fs.used), d.crashes))}
	left := &diskFS{MemFS: d.fs.CrashClone(cfg), disk: d, files: make(map[string]*int64)}
	left.measure("/")
	d.fs = left
	d.unstuck.Broadcast()
}

// diskFS is an in-memory file system that enforces the size of its Disk. The disk's lock guards files and used.
type diskFS struct {
	*vfs.MemFS
	disk  *Disk
	files map[string]*int64 // bytes by path
	used  int64
}

// measure adds the sizes of all files under dir to the accounting.
func (f *diskFS) measure(dir string) {
	names, err := f.List(dir)
	if err != nil {
		return // it is a file
	}
	for _, name := range names {
		path := f.PathJoin(dir, name)
		if info, err := f.Stat(path); err == nil && !info.IsDir() {
			size := info.Size()
			f.files[clean(path)] = &size
			f.used += size
			continue
		}
		f.measure(path)
	}
}

// clean removes the leading slashes that some callers put in a path.
func clean(name string) string { return strings.TrimLeft(name, "/") }

// grow extends a file's accounted size to to bytes. It returns ENOSPC if the disk lacks the space, or the injected write error.
func (f *diskFS) grow(size *int64, to int64) error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if f.disk.writes != nil {
		return f.disk.writes
	}
	more := to - *size
	if more <= 0 {
		return nil
	}
	if f.used+more > f.disk.size {
		return syscall.ENOSPC
	}
	*size, f.used = to, f.used+more
	return nil
}

// callTap runs the disk's hook before a change, unless f is the file system of a killed process.
func (f *diskFS) callTap() {
	f.disk.mu.Lock()
	tap, seen := f.disk.tap, f.disk.fs == f
	f.disk.mu.Unlock()
	if tap != nil && seen {
		tap()
	}
}

// awaitSync blocks while the disk is stuck and then returns the injected sync error, if any.
func (f *diskFS) awaitSync() error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	for f.disk.stuck && f.disk.fs == f {
		f.disk.unstuck.Wait()
	}
	return f.disk.syncs
}

// track accounts for a file of the given size at name, replacing any previous file there.
func (f *diskFS) track(name string, size *int64) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	f.untrack(name)
	f.files[clean(name)] = size
	f.used += *size
}

// untrack removes a file from the accounting and returns its size. The caller holds the disk's lock.
func (f *diskFS) untrack(name string) *int64 {
	size := f.files[clean(name)]
	if size == nil {
		return nil
	}
	delete(f.files, clean(name))
	f.used -= *size
	return size
}

func (f *diskFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.MemFS.Create(name, category)
	if err != nil {
		return nil, err
	}
	size := new(int64)
	f.track(name, size)
	return &diskFile{File: file, fs: f, size: size}, nil
}

func (f *diskFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.MemFS.OpenReadWrite(name, category, opts...)
	if err != nil {
		return nil, err
	}
	f.disk.mu.Lock()
	size := f.files[clean(name)]
	f.disk.mu.Unlock()
	if size == nil {
		size = new(int64)
		f.track(name, size)
	}
	return &diskFile{File: file, fs: f, size: size}, nil
}

func (f *diskFS) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := f.Rename(oldname, newname); err != nil {
		return nil, err
	}
	return f.OpenReadWrite(newname, category)
}

func (f *diskFS) Rename(oldname, newname string) error {
	if err := f.MemFS.Rename(oldname, newname); err != nil {
		return err
	}
	f.disk.mu.Lock()
	size := f.untrack(oldname)
	f.disk.mu.Unlock()
	if size != nil {
		f.track(newname, size)
	}
	return nil
}

func (f *diskFS) Remove(name string) error {
	if err := f.MemFS.Remove(name); err != nil {
		return err
	}
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	f.untrack(name)
	return nil
}

// GetDiskUsage implements vfs.FS.
func (f *diskFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	total := uint64(f.disk.size)
	used := min(uint64(f.used), total)
	return vfs.DiskUsage{AvailBytes: total - used, TotalBytes: total, UsedBytes: used}, nil
}

// Unwrap implements vfs.FS.
func (f *diskFS) Unwrap() vfs.FS { return f.MemFS }

// diskFile is a file opened for writing. Its growth counts against the disk even after the file has been removed.
type diskFile struct {
	vfs.File
	fs   *diskFS
	size *int64 // guarded by the disk's lock
	at   int64  // where the next Write goes; owned by the writer
}

func (f *diskFile) Write(p []byte) (int, error) {
	f.fs.callTap()
	if err := f.fs.grow(f.size, f.at+int64(len(p))); err != nil {
		return 0, &os.PathError{Op: "write", Err: err}
	}
	n, err := f.File.Write(p)
	f.at += int64(n)
	return n, err
}

func (f *diskFile) WriteAt(p []byte, at int64) (int, error) {
	f.fs.callTap()
	if err := f.fs.grow(f.size, at+int64(len(p))); err != nil {
		return 0, &os.PathError{Op: "write", Err: err}
	}
	return f.File.WriteAt(p, at)
}

func (f *diskFile) Sync() error {
	f.fs.callTap()
	if err := f.fs.awaitSync(); err != nil {
		return &os.PathError{Op: "sync", Err: err}
	}
	return f.File.Sync()
}

func (f *diskFile) SyncData() error {
	f.fs.callTap()
	if err := f.fs.awaitSync(); err != nil {
		return &os.PathError{Op: "sync", Err: err}
	}
	return f.File.SyncData()
}

// Preallocate charges the space to the disk without allocating it in memory.
func (f *diskFile) Preallocate(offset, length int64) error {
	if err := f.fs.grow(f.size, offset+length); err != nil {
		return &os.PathError{Op: "preallocate", Err: err}
	}
	return f.File.Preallocate(offset, length)
}
