package node

import (
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/transcripts"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// addTranscriptRoutes registers the routes that list, export and delete transcripts. With the zero store, they respond with 404.
func (n *Node) addTranscriptRoutes(p *parts, s transcriptStore, server *websocket.Server) {
	reader := &transcripts.Reader{Delete: server.DeleteTranscript, Logger: n.deps.Logger}
	reader.Catalog, _ = s.store.(transcript.Catalog)
	if p.cluster != nil && s.disk != nil {
		reader.Peers, reader.SelfID = p.cluster, n.cfg.Cluster.SelfID
	}
	p.register(feature{name: "transcripts", routes: reader.Routes()})
}
