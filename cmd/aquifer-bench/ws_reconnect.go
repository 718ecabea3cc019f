package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	// replayedCommands is the length of each session's history in the first round. A client that reconnects gets an ack and an
	// event for each.
	replayedCommands = 5
	// bystanderPause is the time between the commands of the session that stays connected.
	bystanderPause = 100 * time.Millisecond
)

// wsReconnect is what it takes for all sessions to reconnect and catch up.
type wsReconnect struct {
	Sessions   int    `json:"sessions"`
	Seconds    spread `json:"seconds"`
	CPUSeconds spread `json:"cpu_seconds"`
	// BystanderSeconds is the slowest round trip of a session that stays connected.
	BystanderSeconds float64 `json:"bystander_seconds"`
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
	var slowest time.Duration
	for range c.Rounds {
		var bystander errgroup.Group
		storm, stop := context.WithCancel(ctx)
		bystander.Go(func() (err error) {
			for err == nil && ctxtime.Sleep(storm, bystanderPause) {
				start := time.Now()
				_, _, err = (&wsLoad{sessions: s.load.sessions[:1]}).saturate(ctx, 0)
				slowest = max(slowest, time.Since(start))
			}
			return err
		})
		took, used, err := s.reconnectOthers(ctx)
		stop()
		if err = errors.Join(err, bystander.Wait()); err == nil {
			_, _, err = s.load.saturate(ctx, 0) // every session must continue, with nothing repeated
		}
		if err != nil {
			return wsReconnect{}, fmt.Errorf("reconnect: %w", err)
		}
		seconds, cpuSeconds = append(seconds, took.Seconds()), append(cpuSeconds, used.Seconds())
	}
	return wsReconnect{Sessions: c.Idle, Seconds: spreadOf(seconds), CPUSeconds: spreadOf(cpuSeconds), BystanderSeconds: slowest.Seconds()}, nil
}

// reconnectOthers cuts all sessions but the first, and then resumes them all at once.
func (s *wsRig) reconnectOthers(ctx context.Context) (took, cpu time.Duration, err error) {
	(&wsLoad{sessions: s.load.sessions[1:]}).close()
	if err := s.proxy.awaitIdle(ctx); err != nil {
		return 0, 0, err
	}
	start := time.Now()
	cpu, err = s.cpuDuring(func() error { return s.load.each(ctx, 1, len(s.load.sessions), s.load.resume) })
	return time.Since(start), cpu, err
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
