package harness

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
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
	dir := filepath.Join("/proc", strconv.Itoa(pid))
	stat, err := os.ReadFile(filepath.Join(dir, "stat"))
	if err != nil {
		return Usage{}, err
	}
	status, err := os.ReadFile(filepath.Join(dir, "status"))
	if err != nil {
		return Usage{}, err
	}
	files, err := os.ReadDir(filepath.Join(dir, "fd"))
	if err != nil {
		return Usage{}, err
	}
	u := Usage{Files: len(files)}
	if u.CPU, err = parseCPU(stat); err != nil {
		return Usage{}, err
	}
	if u.RSS, err = parseKB(status, "VmRSS"); err != nil {
		return Usage{}, err
	}
	u.PeakRSS, err = parseKB(status, "VmHWM")
	return u, err
}

// parseCPU reads the user and system time of a /proc stat line (proc_pid_stat(5), fields 14 and 15).
func parseCPU(stat []byte) (time.Duration, error) {
	// The second field is the program's name in parentheses and may hold anything.
	_, rest, found := strings.Cut(string(stat[bytes.LastIndexByte(stat, ')')+1:]), " ")
	fields := strings.Fields(rest)
	if !found || len(fields) < 13 {
		return 0, fmt.Errorf("stat line is too short: %q", stat)
	}
	user, err := strconv.ParseInt(fields[11], 10, 64)
	if err != nil {
		return 0, fmt.Errorf("user time: %w", err)
	}
	system, err := strconv.ParseInt(fields[12], 10, 64)
	if err != nil {
		return 0, fmt.Errorf("system time: %w", err)
	}
	return time.Duration(user+system) * tick, nil
}

// parseKB reads one line of a /proc status file, in bytes.
func parseKB(status []byte, name string) (int64, error) {
	lines := bufio.NewScanner(bytes.NewReader(status))
	for lines.Scan() {
		value, found := strings.CutPrefix(lines.Text(), name+":")
		if !found {
			continue
		}
		n, err := strconv.ParseInt(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(value), "kB")), 10, 64)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", name, err)
		}
		return n * 1024, nil
	}
	return 0, fmt.Errorf("status has no %s", name)
}
