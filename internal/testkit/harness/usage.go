package harness

import (
	"errors"
	"time"

	"github.com/prometheus/procfs"
)

// Usage is a process's resource use, read from /proc.
type Usage struct {
	CPU     time.Duration // user and system, since its start
	RSS     int64         // bytes, now
	PeakRSS int64         // bytes, since its start
	Files   int           // open file descriptors
}

// tick is the unit of CPU time in /proc: USER_HZ, which is 100 on every architecture of Linux.
const tick = 10 * time.Millisecond

// UsageOf returns the resource use of a process.
func UsageOf(pid int) (Usage, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return Usage{}, err
	}
	stat, errStat := p.Stat()
	status, errStatus := p.NewStatus()
	files, errFiles := p.FileDescriptorsLen()
	u := Usage{CPU: time.Duration(stat.UTime+stat.STime) * tick, RSS: int64(status.VmRSS), PeakRSS: int64(status.VmHWM), Files: files}
	return u, errors.Join(errStat, errStatus, errFiles)
}
