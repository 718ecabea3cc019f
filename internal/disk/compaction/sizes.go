package compaction

// LargeVolume is the size from which Pebble's defaults suit a volume.
const LargeVolume = 1 << 30

// BaseLevelBytes returns Pebble's LBaseMaxBytes for a volume. A compaction of level 0 may rewrite that whole level, and
// needs as much free space. The default is 64 MiB.
func BaseLevelBytes(volume uint64) int64 { return int64(min(volume, LargeVolume) / 16) }
