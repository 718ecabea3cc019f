package main

import (
	"context"
	"fmt"
	"time"
)

const (
	// replayedCommands is the length of each session's history. A client that reconnects gets an ack and an event for each.
	replayedCommands = 5
	// concurrentReconnects stays below the listener's backlog, where a dropped connection attempt would wait a second.
	concurrentReconnects = 256
)

// wsReconnect is what it takes for all sessions to reconnect and catch up.
type wsReconnect struct {
	Sessions   int    `json:"sessions"`
	Seconds    spread `json:"seconds"`
	CPUSeconds spread `json:"cpu_seconds"`
}

// measureReconnects cuts the open sessions and resumes them, once for each round.
func (c *wsCmd) measureReconnects(ctx context.Context, s *wsRig) (wsReconnect, error) {
	err := s.load.each(ctx, 0, c.C, func(ctx context.Context, i int) (err error) {
		for session := s.load.sessions[i]; err == nil && session.sent < replayedCommands; {
			err = session.roundTrip(ctx)
		}
		return err
	})
	if err != nil {
		return wsReconnect{}, err
	}
	var seconds, cpuSeconds []float64
	for range c.Rounds {
		s.load.close()
		if err := s.proxy.awaitIdle(ctx); err != nil {
			return wsReconnect{}, err
		}
		start := time.Now()
		used, err := s.cpuDuring(func() error { return s.load.each(ctx, 0, concurrentReconnects, s.load.resume) })
		if err != nil {
			return wsReconnect{}, fmt.Errorf("reconnect: %w", err)
		}
		seconds, cpuSeconds = append(seconds, time.Since(start).Seconds()), append(cpuSeconds, used.Seconds())
	}
	_, _, err = s.load.saturate(ctx, 0) // every session must continue, with nothing repeated
	return wsReconnect{Sessions: c.Idle, Seconds: spreadOf(seconds), CPUSeconds: spreadOf(cpuSeconds)}, err
}

// resume replaces a closed session's socket, and requires the responses to all of its commands again.
func (l *wsLoad) resume(ctx context.Context, i int) error {
	closed := l.sessions[i]
	s, err := l.open(ctx, i, closed.epoch, closed.sent)
	if err != nil {
		return err
	}
	l.sessions[i] = s
	for command := 1; command <= s.sent && err == nil; command++ {
		err = s.expect(ctx, command)
	}
	return err
}
