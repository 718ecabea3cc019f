package valkeylog

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// The indexes of the arguments that a retry changes.
const (
	argFlags  = 8
	argSentAt = 14
)

// longestPermit is how long append.lua may skip its checks.
const longestPermit = time.Second

// Append implements transcript.Store. ctx should have a deadline, because the retries end only with it.
func (s *Store) Append(ctx context.Context, session string, b transcript.Batch) (transcript.Receipt, error) {
	c := cipher{s.ring, transcript.KeyOf(session)}
	keys := s.keysOf(c.key)
	keys = append(keys, keys[1]+":"+b.Writer)
	channel := channelOf(keys[0])
	args, err := s.appendArgs(ctx, session, channel, c, b)
	if err != nil {
		return transcript.Receipt{}, err
	}
	shard := s.shardOf(channel)
	shard.expectEcho(channel, b)
	reply, retried, err := s.send(ctx, call{script: s.append, keys: keys, args: args})
	if retried || err != nil {
		shard.wakeAll(channel) // the echo may never come
	}
	if err != nil {
		return transcript.Receipt{}, fmt.Errorf("append to transcript: %w", err)
	}
	r, short, err := decodeReceipt(reply, len(b.Entries), c)
	if short {
		s.requestReclaim()
	}
	return r, err
}

// send is do for an append. Only the first attempt may be routine, because a failure may mean that Valkey has restarted.
func (s *Store) send(ctx context.Context, c call) (reply []valkey.ValkeyMessage, retried bool, err error) {
	reply, err = s.attempt(ctx, c)
	if retried = err != nil; retried {
		c.args = slices.Clone(c.args) // an attempt may outlive its timeout
		c.args[argFlags] = strings.TrimSuffix(c.args[argFlags], "r")
		reply, _, err = s.do(ctx, c)
	}
	for len(reply) == 1 {
		serverNow, _ := reply[0].ToInt64() // the attempt was void only because Valkey's clock is ahead
		c.args = slices.Clone(c.args)
		c.args[argSentAt] = decimal(serverNow)
		var again bool
		reply, again, err = s.do(ctx, c)
		retried = retried || again
	}
	return reply, retried, err
}

func (s *Store) appendArgs(ctx context.Context, session, channel string, c cipher, b transcript.Batch) ([]string, error) {
	r := s.cfg.Retention
	keepReceipt := r.TTL
	if deadline, ok := ctx.Deadline(); ok {
		keepReceipt = min(r.TTL, max(time.Until(deadline), 0)+receiptMargin)
	}
	now := time.Now().UnixMilli()
	routine := b.Claim && (b.Swap == nil || b.Swap.Old == b.Swap.New) && now-s.failedAt.Load() > longestPermit.Milliseconds()
	var flags []byte
	for i, set := range [...]bool{b.Claim, b.Unique, b.MarkLoss, b.Swap != nil, b.Signals(), routine} {
		if set {
			flags = append(flags, "cumwsr"[i])
		}
	}
	swap, err := c.swapArgs(session, b.Swap)
	if err != nil {
		return nil, err
	}
	args := append(make([]string, 0, 16+len(b.Reported)+7*len(b.Entries)),
		unsigned(s.appends.Add(1)), decimal(now), decimal(r.TTL.Milliseconds()), decimal(keepReceipt.Milliseconds()),
		strconv.Itoa(r.MaxEntries), decimal(cmp.Or(r.MaxBytes, unlimited)), unsigned(b.Seen.Epoch), unsigned(b.Seen.Seq), string(flags),
		channel, s.keyIDs, swap[0], swap[1], swap[2], decimal(now), strconv.Itoa(len(b.Reported)))
	args = append(args, b.Reported...)
	for i := range b.Entries {
		e := &b.Entries[i]
		payload, err := c.seal(payloadField(e), e.Payload)
		if err != nil {
			return nil, err
		}
		args = append(args, string(e.Direction), string(e.Type), e.MessageID, e.CausedBy, payload, decimal(e.Generation), decimal(e.RecordedAt))
	}
	return args, nil
}
