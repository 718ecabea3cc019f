package node

import (
	"cmp"
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const (
	// siteMessageBytes is twice what the usual WebSocket servers accept. The node holds a message whole, so it may take at most
	// the part of the memory that siteMessageDivisor gives it.
	siteMessageBytes, siteMessageDivisor = 32 << 20, 16
	// visitorStoreDivisor limits a visitor to a quarter of the half of the store that transcripts may take.
	visitorStoreDivisor = 8
	// unlimitedStoreBytes stands for the size of a store without a limit.
	unlimitedStoreBytes = 8 << 30
)

// siteSessionLimits returns the limits of the sessions of routes with replay.
func (n *Node) siteSessionLimits(p *parts, s transcriptStore, server *websocket.Server) *sitesession.Limits {
	var warnings ratelog.Limiter
	timeout := seconds(n.cfg.WebSocket.StoreRetrySeconds)
	ledger := &sitesession.Ledger{
		Quota: func() int64 {
			ctx, cancel := context.WithTimeout(p.attempts, timeout)
			defer cancel()
			return s.sizePerNode(ctx, p) / visitorStoreDivisor
		},
		Delete: func(session string) {
			ctx, cancel := context.WithTimeout(p.attempts, timeout)
			defer cancel()
			found, _ := server.DeleteTranscript(ctx, transcript.KeyOf(session)) // after an error it expires
			if !found {
				return
			}
			if _, ok := warnings.Allow(time.Minute); ok {
				n.deps.Logger.Warn("deleted the oldest websocket transcripts of a visitor who has a quarter of their room")
			}
		},
	}
	inMemory := cmp.Or(n.MemoryLimit()/siteMessageDivisor, siteMessageBytes)
	return &sitesession.Limits{MaxMessageBytes: max(n.cfg.WebSocket.MaxMessageBytes, min(siteMessageBytes, inMemory)), Transcripts: ledger}
}

// sizePerNode returns the bytes of the store that this node can fill. Each member counts a visitor's bytes for itself.
func (s transcriptStore) sizePerNode(ctx context.Context, p *parts) int64 {
	if s.valkey == nil {
		return cmp.Or(p.gate.View().DBMaxBytes, unlimitedStoreBytes)
	}
	size, _ := s.valkey.MaxMemory(ctx) // after an error, the next check applies the limit
	size = cmp.Or(size, unlimitedStoreBytes)
	if p.cluster != nil {
		size /= int64(1 + len(p.cluster.PeerIDs()))
	}
	return size
}
