package node

import "github.com/aquifer-fleet/aquifer/node/internal/l8/signing"

// SigningConfig configures the signatures of webhooks, drain batches and registry pings, and the rest of the L8 protocol.
type SigningConfig struct {
	WebhookSecrets   []string `section:"Webhook signatures and L8" env:"AQUIFER_WEBHOOK_SECRET" unit:"secrets" secret:"true" doc:"Standard Webhooks secret: whsec_ followed by 24 to 64 bytes in base64. During a rotation, a comma-separated list of secrets that all sign. See docs/guides/webhooks.md."`
	L8PrivateKey     string   `env:"L8_PRIVATE_KEY" secret:"true" doc:"The node's Ed25519 private key of 64 bytes, in base64. It replaces the key file. See docs/guides/webhooks.md."`
	L8KeyPath        string   `env:"L8_KEY_PATH" unit:"path" default:".l8-key in the working directory if it exists, else beside DB_PATH" doc:"File of the node's L8 key, which is created if it is missing. The trust files are in the directory l8-trust beside it."`
	SchemaValidation bool     `env:"AQUIFER_L8_SCHEMA_VALIDATION" envDefault:"false" doc:"Responds with 422 to a job whose body does not match the JSON Schema that its target publishes. See docs/reference/target-headers.md."`
}

// problems lists the invalid keys and secrets, without their values.
func (c SigningConfig) problems() []Problem {
	var list []Problem
	if _, err := signing.ParseSecrets(c.WebhookSecrets); err != nil {
		list = append(list, Problem{Name: "AQUIFER_WEBHOOK_SECRET", Err: err})
	}
	if c.L8PrivateKey != "" {
		if _, err := signing.ParsePrivateKey(c.L8PrivateKey); err != nil {
			list = append(list, Problem{Name: "L8_PRIVATE_KEY", Err: err})
		}
	}
	return list
}
