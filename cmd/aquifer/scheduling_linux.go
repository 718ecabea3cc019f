package main

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// scheduleAsBatch gives the process the policy SCHED_BATCH (sched(7)): it keeps its share of the processors, but a thread that wakes
// does not push aside one that runs. The runtime's monitor alone does that thousands of times a second, to the node's own threads too.
//
// Each thread has a policy of its own, and gets it from the one that makes it. So they are gone through until no new one shows.
// One that is just being made then keeps the old policy, which costs nothing but its part of the saving.
func scheduleAsBatch() error {
	seen := map[string]bool{}
	for more := true; more; {
		threads, err := os.ReadDir("/proc/self/task")
		if err != nil {
			return err
		}
		more = false
		for _, t := range threads {
			if seen[t.Name()] {
				continue
			}
			seen[t.Name()], more = true, true
			if err := batchThread(t.Name()); err != nil {
				return fmt.Errorf("thread %s: %w", t.Name(), err)
			}
		}
	}
	return nil
}

// batchThread keeps the thread's nice value, and a policy that somebody has chosen for it. One that has ended is no error.
func batchThread(name string) error {
	id, err := strconv.Atoi(name)
	if err != nil {
		return err
	}
	attr, err := unix.SchedGetAttr(id, 0)
	if err == nil && attr.Policy == unix.SCHED_NORMAL {
		attr.Policy = unix.SCHED_BATCH
		err = unix.SchedSetAttr(id, attr, 0)
	}
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	return err
}
