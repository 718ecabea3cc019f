package job

import (
	"encoding/json/jsontext"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

var separators = strings.NewReplacer("_", "", "-", "", " ", "")

// plainName returns a field's name in lower case, without separators.
func plainName(name string) string {
	return separators.Replace(strings.ToLower(strings.TrimSpace(name)))
}

// foreignField returns our name for a field that other queues have, or "". A job that lacks such a field would run
// wrongly: without its body, too early, out of order, or with no receiver for its result.
func foreignField(name string) string {
	switch plainName(name) {
	case "payload", "data", "json", "requestbody":
		return "body"
	case "delay", "delayseconds":
		return "delay_ms"
	case "executeat", "runat", "scheduledat", "scheduletime", "notbefore":
		return "execute_after"
	case "orderingkey", "messagegroupid":
		return "order_key"
	case "webhook", "callback", "callbackurl":
		return "webhook_url"
	}
	return ""
}

// addUnknown records a member that is no field of a job.
func (f *fields) addUnknown(name string, v jsontext.Value) {
	f.unknown = append(f.unknown, name)
	switch string(v) {
	case `""`, "0", "false": // it asks for nothing
	default:
		if foreignField(name) != "" {
			f.foreign = append(f.foreign, name)
		}
	}
}

// checkForeign rejects a field of another queue, unless the job also has the field that it stands for.
func (f *fields) checkForeign() error {
	for _, name := range f.foreign {
		if own := foreignField(name); !f.supplies(own) {
			return fault.New(fault.Invalid, "%+.64q is not a field of a job, and would be ignored; use %s", name, own)
		}
	}
	return nil
}

// supplies reports whether the job has a result of foreignField, in any of its forms.
func (f *fields) supplies(field string) bool {
	switch field {
	case "body":
		return f.body != nil || f.bodyBase64 != nil
	case "order_key":
		return f.orderKey != ""
	case "webhook_url":
		return f.webhookURL != ""
	}
	return f.delayMS != 0 || f.executeAfter != 0
}
