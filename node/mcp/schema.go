package mcp

import (
	"fmt"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// schema is the part of JSON Schema that the tools use. Each property has a single type, because some model providers reject
// tools with union types.
type schema struct {
	Type        string            `json:"type,omitempty"`
	Description string            `json:"description,omitempty"`
	Enum        []string          `json:"enum,omitempty"`
	Properties  map[string]schema `json:"properties,omitzero"`
	Required    []string          `json:"required,omitempty"`
	// AdditionalProperties is false or a schema.
	AdditionalProperties any `json:"additionalProperties,omitempty"`
}

// object returns the schema of an object that has no other properties than those given.
func object(properties map[string]schema, required ...string) schema {
	if properties == nil {
		properties = map[string]schema{}
	}
	return schema{Type: "object", Properties: properties, Required: required, AdditionalProperties: false}
}

func text(description string) schema    { return schema{Type: "string", Description: description} }
func integer(description string) schema { return schema{Type: "integer", Description: description} }

// enqueueSchema has a property for every field of a job, including a field that jobFields does not describe. It requires
// the given fields besides those that every caller must set.
func enqueueSchema(required ...string) schema {
	described, properties := jobFields(), make(map[string]schema)
	for _, name := range job.FieldNames() {
		properties[name] = described[name]
	}
	return object(properties, append(required, "idempotent_key", "method")...)
}

func jobFields() map[string]schema {
	return map[string]schema{
		"user_id": text("The user or agent that the job belongs to. Users share an API's rate limit fairly."),
		"idempotent_key": text("A key that is unique to this request. A second call with the same user_id and key returns the " +
			"existing job with duplicate true, and sends nothing."),
		"method":  text("The HTTP method, such as GET or POST."),
		"url":     text("The absolute http or https URL to call. Required unless pool_id is given."),
		"pool_id": text("A pool of servers to call instead of url."),
		"headers": {
			Type: "object", AdditionalProperties: schema{Type: "string"},
			Description: "Request headers. Set Content-Type if the request has a body.",
		},
		"body":                text("The request body."),
		"body_base64":         text("A binary request body in standard base64, instead of body."),
		"webhook_url":         text(webhookDescription),
		"webhook_max_retries": integer("Retries of the webhook: 0 to 100, or -1 to retry for 24 hours. The default is 10."),
		"max_retries":         integer("Retries after a failed attempt: 0 to 100, or -1 to retry until the job's deadline. The default is 4."),
		"timeout_ms":          integer("The timeout of one attempt in milliseconds."),
		"execute_before":      integer("A deadline in Unix milliseconds, after which the request is not sent."),
		"execute_after":       integer("A time in Unix milliseconds, before which the request is not sent."),
		"delay_ms":            integer("How long to wait before the request is sent, instead of execute_after. At most 30 days."),
		"stream_response":     {Type: "boolean", Description: "Lets an HTTP client read the response as it arrives, at /jobs/{id}/response."},
		"cost":                {Type: "number", Description: "How much of the API's budget the request uses, if the API is limited by cost."},
		"webhook_headers": {
			Type: "object", AdditionalProperties: schema{Type: "string"},
			Description: "Headers to send with the webhook, such as Authorization.",
		},
		"order_key": text("The user's jobs with the same order_key run one at a time, in the order of acceptance. " +
			"Enqueue them one after another, not in parallel. Omit it for independent requests."),
		"group": text("Makes the job a member of the user's group of this name, which a job with after can wait for. " +
			"Use a new name for each set of jobs. Omit it for independent requests."),
		"after": text("The job waits until no member of this group is unfinished. Enqueue it once the members are " +
			"accepted, not in parallel with them. A POST without a body gets the members' results as JSON."),
		"priority": {
			Type: "string", Enum: []string{"high", "normal", "low"},
			Description: "The order among the user's waiting jobs for the same API. The default is normal.",
		},
		"idempotency_scope": {
			Type: "string", Enum: []string{"user", "shared"},
			Description: "shared makes idempotent_key common to all users, if the node allows that. The default is user.",
		},
	}
}

const webhookDescription = "A URL to which the result is posted unless aquifer_wait_job has returned the result. " +
	"Or session:NAME, which always delivers the result to that WebSocket session: add ?route=ROUTE for the user's chat " +
	"at a site, or ?user_id=USER for the session that the user's token opens."

func appendSchema() schema {
	return object(map[string]schema{
		"session_id": text("The session's ID, or its name at a site."),
		"user_id":    text("The user whose session it is. Required with route, unless the caller has a user token."),
		"route":      text("The route of a site's session."),
		"host":       text("The site's host, if its route serves several."),
		"message_id": text("An ID that is unique in the session. A second call with the same ID adds nothing."),
		"message":    text("The message: JSON text, or any other text."),
	}, "session_id", "message_id", "message")
}

const jobIDDescription = "The job_id that aquifer_enqueue_job has returned."

func jobSchema() schema {
	return object(map[string]schema{"job_id": text(jobIDDescription)}, "job_id")
}

func waitSchema() schema {
	return object(map[string]schema{
		"job_id":          text(jobIDDescription),
		"timeout_seconds": integer(fmt.Sprintf("How long to wait at most: 1 to %d. The default is %d.", maxWaitSeconds, defaultWaitSeconds)),
	}, "job_id")
}

func metadataSchema() schema {
	return object(map[string]schema{"host": text("Has no effect: the metadata is the same under every host name.")})
}

func challengeSchema() schema {
	return object(map[string]schema{
		"challenge_id":      text("An ID that the caller chooses."),
		"nonce":             text("A random value that has not been used before."),
		"timestamp":         integer("The current time in Unix seconds."),
		"sender_public_key": text("The caller's Ed25519 public key in base64."),
		"signature":         text("The caller's signature of challenge_id:nonce in base64."),
	}, "challenge_id", "nonce", "timestamp", "sender_public_key", "signature")
}
