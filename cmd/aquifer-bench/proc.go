package main

import (
	"errors"
	"io/fs"
	"path/filepath"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// cpuTime reads the CPU clock of a process. It counts nanoseconds, whereas /proc counts ticks of 10 ms.
func cpuTime(pid int) (time.Duration, error) {
	var ts unix.Timespec
	err := unix.ClockGettime(int32(^pid<<3|2), &ts) // the ID that clock_getcpuclockid returns on Linux
	return time.Duration(ts.Nano()), err
}

// runQueueWait returns the total time that a process's threads have been runnable but waiting for a CPU. It returns 0 if the kernel
// does not report it.
func runQueueWait(pid int) (time.Duration, error) {
	threads, err := procfs.AllThreads(pid)
	if err != nil {
		return 0, err
	}
	var sum time.Duration
	for _, thread := range threads {
		stat, err := thread.Schedstat()
		ended := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH)
		if err != nil && !ended {
			return 0, err
		}
		sum += time.Duration(stat.WaitingNanoseconds)
	}
	return sum, nil
}

// sizeOf is the size of all files below dir, in bytes. Files that vanish meanwhile do not count.
func sizeOf(dir string) (int64, error) {
	var total int64
	err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			var info fs.FileInfo
			if info, err = d.Info(); err == nil {
				total += info.Size()
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	return total, err
}
