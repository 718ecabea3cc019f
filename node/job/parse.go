package job

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

// Hints are the parts of a job that may come in request headers.
type Hints struct {
	MaxRetries        string // overrides max_retries unless empty
	IdempotencyKey    string // used if idempotent_key is absent
	WebhookMaxRetries string // overrides webhook_max_retries unless empty
	Priority          string // overrides priority unless empty
	OrderKey          string // overrides order_key unless empty
}

// Draft is a request that has been parsed but not yet validated.
type Draft struct{ fields fields }

// fields are the members of a request's JSON object. A null counts as absent, and so does the zero value of a field that is
// not a pointer.
type fields struct {
	userID, key, url, poolID, method, webhookURL, scope, orderKey string
	group, after                                                  string

	headers, webhookHeaders []Header

	body       []byte
	bodyBase64 *string
	jsonBody   bool // body is the text of a JSON object or array

	executeBefore           int64
	executeAfter, delayMS   int64
	timeoutMS               *int64
	retries, webhookRetries retryLimit
	directOnly              bool
	streamResponse          bool
	cost                    float64
	priority                Priority

	unknown []string // names, in the order of the request
	foreign []string // those of them that foreignField knows, and that have a value
}

// retryLimit is a number of retries and the field or header that set it, which is empty if none did.
type retryLimit struct {
	n      int64
	source string
}

// Parse reads a request from its JSON form. Field names are case-sensitive, and unknown ones are reported by Draft.Warnings.
// Parse skips a byte order mark. It rejects duplicate names, invalid UTF-8 and data after the JSON value.
//
// Every error is a fault of kind Invalid that names the field, the rule and the value. The draft does not retain body.
func Parse(body []byte, h Hints) (*Draft, error) {
	var d Draft
	err := eachMember(body, d.fields.set)
	if err == nil {
		err = d.fields.applyHints(h)
	}
	if err != nil {
		return nil, err
	}
	return &d, nil
}

// UserID returns the draft's user_id, which may be empty.
func (d *Draft) UserID() string { return d.fields.userID }

// OrderKey returns the draft's order_key, which may be empty.
func (d *Draft) OrderKey() string { return d.fields.orderKey }

// DirectOnly reports whether the draft asks for a direct attempt and must not be queued.
func (d *Draft) DirectOnly() bool { return d.fields.directOnly }

// SharedScope reports whether the draft's idempotency_scope is "shared".
func (d *Draft) SharedScope() bool { return d.fields.scope == "shared" }

// SetUserID sets the user_id of the draft, and returns the body from which it was parsed with that user_id. The other values keep
// their bytes.
func (d *Draft) SetUserID(body []byte, user string) ([]byte, error) {
	d.fields.userID = user
	first, err := jsontext.AppendQuote([]byte(`"user_id":`), user)
	if err != nil {
		return nil, err
	}
	return replaceMember(body, "user_id", first)
}

// WithoutDirectOnly removes direct_only from a body that Parse has accepted. The other values keep their bytes, and the result is
// no longer than body.
func WithoutDirectOnly(body []byte) ([]byte, error) { return replaceMember(body, "direct_only", nil) }

// replaceMember returns the JSON object in body without the member named old. The result starts with the member first, if any.
func replaceMember(body []byte, old string, first []byte) ([]byte, error) {
	rest := append(append(make([]byte, 0, len(body)+len(first)+1), '{'), first...)
	err := eachMember(body, func(name string, value jsontext.Value) (err error) {
		if name == old {
			return nil
		}
		if len(rest) > 1 {
			rest = append(rest, ',')
		}
		rest, err = jsontext.AppendQuote(rest, name)
		rest = append(append(rest, ':'), value...)
		return err
	})
	return append(rest, '}'), err
}

// set stores one member of the request.
func (f *fields) set(name string, v jsontext.Value) (err error) {
	if v.Kind() == 'n' {
		return nil
	}
	if field := f.identifierField(name); field != nil {
		*field, err = identifier(name, v)
		return err
	}
	switch name {
	case "url":
		f.url, err = stringValue(name, v)
	case "pool_id":
		f.poolID, err = stringValue(name, v)
	case "method":
		f.method, err = stringValue(name, v)
	case "webhook_url":
		f.webhookURL, err = stringValue(name, v)
	case "idempotency_scope":
		f.scope, err = stringValue(name, v)
	case "headers":
		f.headers, err = headersValue(name, v)
	case "webhook_headers":
		f.webhookHeaders, err = headersValue(name, v)
	case "body":
		f.jsonBody = v.Kind() != '"'
		f.body, err = bodyValue(v)
	case "body_base64":
		f.bodyBase64 = new(string)
		*f.bodyBase64, err = stringValue(name, v)
	case "execute_before":
		f.executeBefore, err = integerValue(name, v)
	case "execute_after":
		f.executeAfter, err = integerValue(name, v)
	case "delay_ms":
		f.delayMS, err = integerValue(name, v)
	case "timeout_ms":
		f.timeoutMS = new(int64)
		*f.timeoutMS, err = integerValue(name, v)
	case "max_retries":
		f.retries.source = name
		f.retries.n, err = integerValue(name, v)
	case "webhook_max_retries":
		f.webhookRetries.source = name
		f.webhookRetries.n, err = integerValue(name, v)
	case "cost":
		f.cost, err = costValue(v)
	case "priority":
		f.priority, err = priorityValue(v)
	case "stream_response":
		f.streamResponse, err = boolValue(name, v)
	case "direct_only":
		f.directOnly, err = boolValue(name, v)
	case "origin_machine_id", "origin_region", "visited_regions", "reroute_count": // set by a redirect between regions
	default:
		f.addUnknown(name, v)
	}
	return err
}

// identifierField returns the field of a member that may be a string or an integer, or nil for any other.
func (f *fields) identifierField(name string) *string {
	switch name {
	case "user_id":
		return &f.userID
	case "idempotent_key":
		return &f.key
	case "order_key":
		return &f.orderKey
	case "group":
		return &f.group
	case "after":
		return &f.after
	}
	return nil
}

func (f *fields) applyHints(h Hints) (err error) {
	if h.Priority != "" {
		if f.priority, err = ParsePriority("X-Aqueduct-Priority", h.Priority); err != nil {
			return err
		}
	}
	if err := f.retries.override("X-Aqueduct-Max-Retries", h.MaxRetries); err != nil {
		return err
	}
	if err := f.webhookRetries.override("X-Aqueduct-Webhook-Max-Retries", h.WebhookMaxRetries); err != nil {
		return err
	}
	if err := CheckOrderKey("X-Aqueduct-Order-Key", h.OrderKey); err != nil {
		return err
	}
	f.orderKey = cmp.Or(h.OrderKey, f.orderKey)
	if !utf8.ValidString(h.IdempotencyKey) {
		return fault.New(fault.Invalid, "Idempotency-Key must be UTF-8 text, got %q", h.IdempotencyKey)
	}
	if f.key == "" {
		f.key = h.IdempotencyKey
	}
	return nil
}

// override replaces the limit with the value of a request header, unless that is empty.
func (l *retryLimit) override(header, value string) error {
	trimmed := strings.TrimSpace(value)
	if trimmed == "" {
		return nil
	}
	n, err := strconv.ParseInt(trimmed, 10, 64)
	if err != nil {
		return fault.New(fault.Invalid, "%s must be an integer, got %q", header, value)
	}
	*l = retryLimit{n: n, source: header}
	return nil
}

// eachMember calls visit for each member of the JSON object in body. Every error is a fault.
func eachMember(body []byte, visit func(name string, value jsontext.Value) error) error {
	if isUTF16(body) {
		return fault.New(fault.Invalid, "invalid json: the body must be encoded as UTF-8, got UTF-16")
	}
	err := readObject(bytes.TrimPrefix(body, []byte("\ufeff")), "", visit)
	if rejection, ok := errors.AsType[*fault.Error](err); ok {
		return rejection
	}
	if err != nil {
		return Unreadable(err, func(string) string { return "valid JSON" })
	}
	return nil
}

// isUTF16 recognizes what Windows PowerShell and Notepad write as "Unicode".
func isUTF16(b []byte) bool {
	return len(b) >= 2 && (string(b[:2]) == "\xff\xfe" || string(b[:2]) == "\xfe\xff" || string(b[:2]) == "{\x00" || string(b[:2]) == "\x00{")
}

// readObject visits the members of the object in data, whose JSON pointer is given for error messages. It rejects
// duplicate names in that object only: a JSON body is sent as it is, whatever its names.
func readObject(data []byte, pointer string, visit func(name string, value jsontext.Value) error) error {
	return json.Unmarshal(data, &objectReader{pointer, visit}, jsontext.AllowDuplicateNames(true))
}

// maxMembers bounds the memory of parsing, because a short member takes many times its length. It is far above maxHeaders.
const maxMembers = 2000

type objectReader struct {
	pointer string
	visit   func(name string, value jsontext.Value) error
}

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (o *objectReader) UnmarshalJSONFrom(dec *jsontext.Decoder) error {
	if dec.PeekKind() != '{' {
		value, err := dec.ReadValue()
		if err != nil || value.Kind() == 'n' {
			return err
		}
		return fault.New(fault.Invalid, "invalid json: the body must be an object, got %s", value.Kind())
	}
	if _, err := dec.ReadToken(); err != nil {
		return err
	}
	seen := make(map[string]struct{})
	for {
		token, err := dec.ReadToken()
		if err != nil || token.Kind() == '}' {
			return err
		}
		name := token.String()
		if _, duplicate := seen[name]; duplicate {
			return fault.New(fault.Invalid, "invalid json: duplicate name at %s/%s", o.pointer, name)
		}
		if seen[name] = struct{}{}; len(seen) > maxMembers {
			return fault.New(fault.Invalid, "invalid json: the object at %s must have at most %d members, got more", cmp.Or(o.pointer, "/"), maxMembers)
		}
		value, err := dec.ReadValue()
		if err != nil {
			return err
		}
		if err := o.visit(name, value); err != nil {
			return err
		}
	}
}

// Unreadable converts an error of a JSON decoder into a fault. wanted describes the type that a field must have.
func Unreadable(err error, wanted func(field string) string) error {
	if syntactic, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		if errors.Is(err, jsontext.ErrDuplicateName) {
			return fault.New(fault.Invalid, "invalid json: duplicate name at %s", syntactic.JSONPointer)
		}
		return fault.New(fault.Invalid, "invalid json: %s", strings.TrimPrefix(syntactic.Error(), "jsontext: "))
	}
	if semantic, ok := errors.AsType[*json.SemanticError](err); ok {
		field := strings.TrimPrefix(string(semantic.JSONPointer), "/")
		if field == "" {
			return fault.New(fault.Invalid, "invalid json: the body must be an object, got %s", semantic.JSONKind)
		}
		return fault.New(fault.Invalid, "%s must be %s, got %s", field, wanted(field), shown(semantic.JSONValue, semantic.JSONKind))
	}
	return fault.New(fault.Invalid, "invalid json: %s", strings.TrimPrefix(err.Error(), "jsontext: "))
}
