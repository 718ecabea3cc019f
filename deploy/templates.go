// Package deploy holds the recipes that aquifer init fills in. It is for that command only.
package deploy

import _ "embed"

// The files of this folder that aquifer init uses.
var (
	//go:embed fleet/node.env
	NodeEnv string
	//go:embed fleet/aquifer.yaml
	YAML string
	//go:embed fleet/aquifer@.service
	Unit string
	//go:embed haproxy/haproxy.cfg
	HAProxy string
	//go:embed haproxy/owner.lua
	OwnerLua string
)
