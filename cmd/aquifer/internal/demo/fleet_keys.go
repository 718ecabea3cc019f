package demo

import (
	"context"
	"io"
	"time"

	"golang.org/x/term"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// The keys that end the demo. A terminal in raw mode sends Ctrl-C and Ctrl-D as bytes.
const quitKey, ctrlC, ctrlD = 'q', 3, 4

// keyboard puts a terminal into raw mode and returns its key presses until ctx ends. It returns nil if stdin is no terminal. Otherwise
// the caller must call restore.
func keyboard(ctx context.Context, stdin io.Reader) (_ <-chan byte, restore func()) {
	f, ok := stdin.(interface{ Fd() uintptr })
	if !ok {
		return nil, nil
	}
	fd := int(f.Fd())
	original, err := term.MakeRaw(fd)
	if err != nil {
		return nil, nil
	}
	keys := make(chan byte)
	go func() {
		defer close(keys)
		key := make([]byte, 1)
		for {
			if _, err := io.ReadFull(stdin, key); err != nil {
				return
			}
			select {
			case keys <- key[0]:
			case <-ctx.Done():
				return
			}
		}
	}()
	return keys, func() { _ = term.Restore(fd, original) } // fails only if the terminal has hung up
}

// tour returns the key presses of a demo that has no keyboard: ord's backend fails and heals, and then node iad-2 and all of ams
// die and return in turn.
func tour(ctx context.Context) <-chan byte {
	keys := make(chan byte)
	go func() {
		defer close(keys)
		for _, key := range []byte("oo4477q") {
			if !ctxtime.Sleep(ctx, 5*time.Second) {
				return
			}
			select {
			case keys <- key:
			case <-ctx.Done():
				return
			}
		}
	}()
	return keys
}
