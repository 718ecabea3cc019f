module github.com/aquifer-fleet/aquifer/e2e

go 1.26.8

require (
	github.com/aquifer-fleet/aquifer v0.0.0
	github.com/openai/openai-go/v3 v3.105.0
)

require (
	github.com/coder/websocket v1.8.15 // indirect
	github.com/tidwall/gjson v1.20.1 // indirect
	github.com/tidwall/match v1.1.1 // indirect
	github.com/tidwall/pretty v1.2.1 // indirect
	github.com/tidwall/sjson v1.2.5 // indirect
)

replace github.com/aquifer-fleet/aquifer => ../
