//go:build crashpoints

package main

import "github.com/aquifer-fleet/aquifer/internal/crashpoint"

// armCrashPoint makes the process kill itself at the crash point that AQUIFER_CRASH_AT names.
func armCrashPoint(spec string) error {
	if spec == "" {
		return nil
	}
	return crashpoint.Arm(spec)
}
