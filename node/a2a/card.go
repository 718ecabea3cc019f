package a2a

import (
	"context"
	"net/http"

	sdk "github.com/a2aproject/a2a-go/v2/a2a"
	"github.com/a2aproject/a2a-go/v2/a2asrv"

	"github.com/aquifer-fleet/aquifer/internal/version"
)

func (a *agent) serveCard(w http.ResponseWriter, r *http.Request) {
	endpoint := a.config.PublicURL
	switch {
	case endpoint != "":
	case r.TLS != nil:
		endpoint = "https://" + r.Host
	default:
		endpoint = "http://" + r.Host
	}
	a2asrv.NewStaticAgentCardHandler(a.card(endpoint)).ServeHTTP(w, r)
}

func (a *agent) card(endpoint string) *sdk.AgentCard {
	modes := []string{"application/json"}
	card := &sdk.AgentCard{
		Name:                "Aquifer",
		Description:         "Sends HTTP requests from a durable queue, no faster than each API allows, and retries them.",
		Version:             version.String(),
		Provider:            &sdk.AgentProvider{Org: "Aquifer", URL: "https://github.com/aquifer-fleet/aquifer"},
		SupportedInterfaces: []*sdk.AgentInterface{sdk.NewAgentInterface(endpoint, sdk.TransportProtocolJSONRPC)},
		Capabilities:        sdk.AgentCapabilities{Streaming: true, PushNotifications: true},
		DefaultInputModes:   modes,
		DefaultOutputModes:  modes,
		Skills: []sdk.AgentSkill{{
			ID: "dispatch-http-request", Name: "Dispatch an HTTP request", Tags: []string{"http", "queue", "rate-limiting", "retries"},
			Description: "Send a data part with method, url and optionally headers and body. Add user_id unless the request names a tenant " +
				"or has a user token. The task's artifact is a data part with response_status and body.",
			Examples: []string{`{"user_id": "ada", "method": "GET", "url": "https://api.example.com/ping"}`},
		}},
	}
	if a.host.TokenRequired {
		card.SecuritySchemes = sdk.NamedSecuritySchemes{"bearer": sdk.HTTPAuthSecurityScheme{Scheme: "Bearer", Description: "An API token or a user token of the node."}}
		card.SecurityRequirements = sdk.SecurityRequirementsOptions{{"bearer": {}}}
	}
	return card
}

// GetExtendedAgentCard implements a2asrv.RequestHandler.
func (*agent) GetExtendedAgentCard(context.Context, *sdk.GetExtendedAgentCardRequest) (*sdk.AgentCard, error) {
	return nil, sdk.NewError(sdk.ErrUnsupportedOperation, "the agent has no extended card")
}
