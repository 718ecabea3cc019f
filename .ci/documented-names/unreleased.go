package main

import (
	"context"
	"iter"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/sqlitestore"
	wsclient "github.com/aquifer-fleet/aquifer/websocket/client"
)

// The names that the docs have gained since the last release. The other files also build with that release.
var (
	_ = []any{node.Config{}.Auth.TrustedNetworks, node.Config{}.EgressAllow, node.StoreOptions{}.History, (*client.Client).Peek}
	_ = node.Config{
		Targets: node.Targets{Hosts: map[string]node.Target{"api.example.com": {RPS: 5, MaxConcurrent: 2, Metering: node.Metering{}}}},
		Routes: map[string]node.Route{"llm": {
			Backends: []node.Backend{{URL: "http://localhost:8000", APIKey: node.Secret("")}}, Users: map[string]node.UserLimits{},
		}},
	}
	_ func(*client.Client, context.Context, string) error = (*client.Client).Delete

	_ = []any{(*client.Client).Append, client.SessionName{ID: "", UserID: "", Route: "", Host: ""}.WebhookURL}
	_ = wsclient.Config{From: wsclient.Config{}.After, Last: 1, Inbox: true}

	_ = (*client.Client).RedriveAgain

	_ func(*sqlitestore.Store) int64 = (*sqlitestore.Store).ReusableBytes

	_ store.ResultKeeper  = newOptions(nil)
	_ store.PayloadReader = newOptions(nil)
	_ store.Indexer       = newOptions(nil)
)

type newOptions interface {
	store.Deleter
	CutResults(context.Context, int64) (int, error)
	ResultBytes(context.Context) (int64, error)
	ReadPayload(context.Context, job.ID, int64, []byte) (int, error)
	Digests(context.Context) iter.Seq2[store.Digest, error]
	DiskBytes(context.Context, job.ID, job.ID) (int64, error)
	Reclaim(context.Context, job.ID, job.ID) error
}
