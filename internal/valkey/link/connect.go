package link

import (
	"context"
	"errors"
	"time"
)

// Connect opens the link's connections if they are not open, one to each server of a Valkey Cluster. It is bounded by
// ctx and not by the link's timeout, which may be too short for the handshakes.
func (l *Link) Connect(ctx context.Context) error {
	done := make(chan error, 1)
	l.begin(func() { done <- l.ping(ctx) }, func() { done <- ErrClosed })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (l *Link) ping(ctx context.Context) error {
	c, err := l.connected()
	if err != nil {
		return err
	}
	// The client closes the connection of a canceled command, which would fail other calls.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), l.limit)
	defer cancel()
	for _, server := range c.Nodes() {
		sent := time.Now()
		err = errors.Join(err, server.Do(ctx, server.B().Ping().Build()).Error())
		l.measure(sent, err)
	}
	return err
}
