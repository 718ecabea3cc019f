package main

import (
	"cmp"
	"fmt"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// formatStatus says whether an unfinished job is waiting or running.
func formatStatus(j client.Job) string {
	if j.Status.Ended() {
		return string(j.Status)
	}
	return printable(j.Progress.Phase)
}

// formatElapsed formats a measured duration.
func formatElapsed(ms int64) string {
	if ms < 1000 {
		return fmt.Sprintf("%dms", ms)
	}
	return formatEstimate(ms)
}

// formatProgress says where a job's time went, such as "30s: waited 27s for quota, ran 3s on gpu-1".
func formatProgress(p client.Progress) string {
	text := formatElapsed(p.ElapsedMS)
	if p.Phase != "finished" {
		text += " so far"
	}
	text += ": waited " + formatElapsed(p.WaitMS)
	if p.WaitReason != "" && p.Phase != "waiting" { // the current reason may not explain the whole wait
		text += " for " + printable(p.WaitReason)
	}
	if p.RunMS > 0 || p.Backend != "" {
		text += ", ran " + formatElapsed(p.RunMS)
	}
	if p.Backend != "" {
		text += " on " + printable(p.Backend)
	}
	return text
}

// progressColumns returns the columns TOOK, WAITED and FOR of the list of jobs.
func progressColumns(p client.Progress) string {
	if p.Phase == "" {
		return "-\t-\t-"
	}
	return formatElapsed(p.ElapsedMS) + "\t" + formatElapsed(p.WaitMS) + "\t" + cmp.Or(printable(p.WaitReason), "-")
}
