//go:build cgo

package main

/*
#include <stdlib.h>

#ifdef __GLIBC__
#include <malloc.h>

// Pebble allocates with glibc's malloc. By default, malloc creates per-thread arenas and raises its mmap threshold over time, which
// makes the process use about 50% more memory. This constructor runs before any thread starts. It selects one arena and a fixed
// threshold, so that large blocks return to the system when freed. The operator's own malloc settings take precedence.
__attribute__((constructor)) static void tune_malloc(void) {
	if (getenv("GLIBC_TUNABLES") || getenv("MALLOC_ARENA_MAX") || getenv("MALLOC_MMAP_THRESHOLD_"))
		return;
	mallopt(M_ARENA_MAX, 1);
	mallopt(M_MMAP_THRESHOLD, 128 << 10);
}
#endif
*/
import "C"
