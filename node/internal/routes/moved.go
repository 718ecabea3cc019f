package routes

import "github.com/aquifer-fleet/aquifer/node/internal/routes/routing"

// These names have moved to package routing.
const Prefix = routing.Prefix

type Credentials = routing.Credentials

var (
	APIKey, Presented, CredentialsOf = routing.APIKey, routing.Presented, routing.CredentialsOf
	SameCaller, ErrOtherCaller       = routing.SameCaller, routing.ErrOtherCaller
)
