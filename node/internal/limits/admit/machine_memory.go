package admit

import (
	"bytes"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// MachineMemory returns the bytes of memory available to this process: the minimum of its cgroup (v1 or v2) limits and the
// machine's memory. It returns 0 if none can be read, as on systems other than Linux. root is the file system root, normally
// os.DirFS("/").
func MachineMemory(root fs.FS) int64 {
	var limit int64
	take := func(bytes int64, ok bool) {
		if ok && (limit == 0 || bytes < limit) {
			limit = bytes
		}
	}
	if info, err := fs.ReadFile(root, "proc/meminfo"); err == nil {
		take(memTotal(info))
	}
	groups, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return limit
	}
	for _, name := range limitFiles(groups) {
		// Most of the candidate files do not exist on any given system.
		if value, err := fs.ReadFile(root, name); err == nil {
			take(groupLimit(value))
		}
	}
	return limit
}

// AutoMemory returns the automatic memory limit, 70 % of the machine's bytes. The rest covers memory that the Go runtime does
// not count, and bursts between two samples.
func AutoMemory(machine int64) int64 { return machine / 10 * 7 }

// memTotal reads the memory of the machine from /proc/meminfo (proc_meminfo(5)).
func memTotal(info []byte) (bytes int64, ok bool) {
	for line := range strings.Lines(string(info)) {
		fields := strings.Fields(line)
		if len(fields) == 3 && fields[0] == "MemTotal:" && fields[2] == "kB" {
			kB, err := strconv.ParseInt(fields[1], 10, 64)
			return kB << 10, err == nil && kB > 0 && kB < 1<<50
		}
	}
	return 0, false
}

// limitFiles returns the fs.FS paths that may hold a memory limit for the cgroups listed in /proc/self/cgroup (cgroups(7)). It
// includes each group and all its ancestors. Inside a container the listed group may not be visible, and its limit is then at
// the root.
func limitFiles(groups []byte) []string {
	var files []string
	for line := range strings.Lines(string(groups)) {
		parts := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		if len(parts) != 3 {
			continue
		}
		var mounts []string
		file := "memory.max"
		switch {
		case parts[0] == "0" && parts[1] == "":
			mounts = []string{"sys/fs/cgroup", "sys/fs/cgroup/unified"}
		case slices.Contains(strings.Split(parts[1], ","), "memory"):
			mounts = []string{"sys/fs/cgroup/memory"}
			file = "memory.limit_in_bytes"
		}
		for _, mount := range mounts {
			for group := path.Clean("/" + parts[2]); ; group = path.Dir(group) {
				if name := path.Join(mount, group, file); fs.ValidPath(name) {
					files = append(files, name)
				}
				if group == "/" {
					break
				}
			}
		}
	}
	return files
}

// unlimited is larger than any machine's memory. cgroup v1 reports such a number if there is no limit.
const unlimited = 1 << 60

// groupLimit parses the content of a cgroup memory limit file.
func groupLimit(value []byte) (limit int64, ok bool) {
	limit, err := strconv.ParseInt(string(bytes.TrimSpace(value)), 10, 64) // "max" fails to parse and so means no limit
	return limit, err == nil && limit > 0 && limit < unlimited
}
