//go:build !unix

package tempdir

import "os"

func createLock(string) (*os.File, error) { return nil, nil }

func removeAbandoned(_, _ string) {}
