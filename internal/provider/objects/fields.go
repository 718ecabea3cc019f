package objects

import (
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// kindOfField has the fields that always name an object, by their normalized names without "id" or "ids". It thus covers
// conversation, conversation_id and conversation.id.
var kindOfField = map[string]string{
	"previousresponse": Responses, "previousinteraction": Interactions, "conversation": "conversations", "container": containers,
	"inputfile": files, "trainingfile": files, "validationfile": files, "vectorstore": "vector_stores", "assistant": "assistants",
	"cachedcontent": "cachedContents", "filesearchstorenames": "fileSearchStores",
	"vault": account, "credential": account, "tunnel": account, "memorystore": account, "ragcorpus": account, "datastore": account,
}

// kindOfPrefix recognizes an object in any other field for an ID, so that a provider's new field is checked too.
var kindOfPrefix = map[string]string{
	"resp": Responses, "conv": "conversations", "file": files, "vs": "vector_stores",
	"cntr": containers, "container": containers, "asst": "assistants", "thread": "threads", "video": "videos", "skill": "skills",
	"batch": "batches", "msgbatch": "messages/batches", "ftjob": "fine_tuning/jobs",
}

// clientIDs lists the fields whose IDs the client chooses.
var clientIDs = strings.Fields("customid userid callid toolcallid tooluseid eventid requestid sessionid streamid")

// selfLabeled lists the turns of a conversation and their parts. The id of one names only itself, in any form that the backend likes.
var selfLabeled = strings.Fields("messages content functioncall functionresponse")

// googleFile matches the name or the URI of a file of Gemini.
var googleFile = regexp.MustCompile(`^/?(?:https?://[\w.:-]+/(?:via/[\w-]+/)?(?:download/)?v1\w*/)?files/(.+?)(?::download(?:\?alt=media)?)?$`)

// normalize gives the spellings of a name one form. Google accepts both file_uri and fileUri, and Go's parser folds case.
func normalize(name string) string {
	return strings.ReplaceAll(strings.ToLower(strings.ToUpper(name)), "_", "")
}

// fieldPath returns the path of a field of a form or a query, such as images[0][file_id].
func fieldPath(name string) []string {
	return strings.FieldsFunc(normalize(name), func(r rune) bool { return r < 'a' || r > 'z' })
}

// nameAt returns the name that is up levels above the end of a path, or "".
func nameAt(path []string, up int) string {
	if up >= len(path) {
		return ""
	}
	return path[len(path)-1-up]
}

// isClientData reports whether the provider resolves no ID in a value. A tool may well have an argument named file_id.
func isClientData(path []string) bool {
	parent := nameAt(path, 1)
	switch nameAt(path, 0) {
	case "metadata", "clientmetadata", "attributes", "annotations", "args", "arguments", "toolcalls", "inputexamples",
		"properties", "schema", "inputschema", "documents", "headers", "chattemplatekwargs", "guidedjson", "structuredoutputs", "vllmxargs":
		return parent != "variables" // a prompt's variable has any name, and may be a file
	case "input":
		return parent == "tooluse" || parent == "content" && nameAt(path, 2) == "messages"
	case "env": // of a shell command
		return parent == "action"
	case "json":
		return nameAt(path, 2) == "toolresult"
	case "response":
		return strings.HasPrefix(parent, "functionresponse")
	}
	return false
}

func cutID(name string) (stem string, isID bool) {
	if stem, ok := strings.CutSuffix(name, "ids"); ok {
		return stem, true
	}
	return strings.CutSuffix(name, "id")
}

func isLink(name string) bool {
	return strings.HasSuffix(name, "uri") || strings.HasSuffix(name, "uris") || strings.HasSuffix(name, "url")
}

// mayRefer reports whether addField needs the value of a field.
func mayRefer(name string) bool {
	stem, isID := cutID(name)
	return isID || isLink(name) || kindOfField[stem] != "" || name == "filename" || name == "purpose"
}

// addField adds the object that a text field names, if any.
func (r *Request) addField(path []string, value string) {
	name, parent := nameAt(path, 0), nameAt(path, 1)
	stem, isID := cutID(name)
	if stem == "" {
		stem = parent
	}
	isVariable := parent == "variables" && slices.Index(path, parent) == len(path)-2
	switch kind := kindOfField[stem]; {
	case isVariable, kind == containers && value == "auto": // plain text
	case kind != "":
		r.add(kind, googleID(kind, value))
	case isID && stem == "file":
		r.add(files, googleID(files, value))
	case name == "purpose":
		r.isBatch = r.isBatch || strings.Contains(strings.ToLower(value), "batch")
	case name == "filename" && parent == "inputconfig": // Gemini's batch file arrives in chunks, so its requests are unread
		r.add(account, value)
	case name == "filename" && r.op.Kind == "fileSearchStores":
		r.add(files, googleID(files, value))
	case name == "requestid" && r.op.Kind == Responses && len(path) == 1: // vLLM stores the response under this ID
		r.add(Responses, value)
	case isLink(name):
		r.addLink(name, value)
	case name == "id" && slices.Contains(selfLabeled, parent):
	case isID && !slices.Contains(clientIDs, name):
		if end := strings.IndexAny(value, "_-"); end > 0 {
			r.add(kindOfPrefix[value[:end]], value)
		}
	}
}

// addLink adds the object behind a link, unless the provider fetches it without the account's credentials.
func (r *Request) addLink(name, link string) {
	if strings.HasPrefix(link, "data:") {
		return
	}
	u, err := url.Parse(link)
	onWeb := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	atGemini := onWeb && strings.HasPrefix(strings.ToLower(u.Host), "generativelanguage.")
	inBucket := err == nil && (u.Scheme == "gs" || u.Scheme == "s3")
	isURI := !strings.HasSuffix(name, "url")
	switch match := googleFile.FindStringSubmatch(link); {
	case match != nil && (isURI || atGemini || !onWeb):
		r.add(files, match[1])
	case atGemini, inBucket, isURI && !onWeb:
		r.add(account, link)
	}
}

// googleID returns the ID in a resource name such as "projects/p/locations/l/cachedContents/ID". It returns any other text unchanged.
func googleID(kind, name string) string {
	if match := googleFile.FindStringSubmatch(name); kind == files && match != nil {
		return match[1]
	}
	if _, id, ok := strings.Cut("/"+name, "/"+kind+"/"); ok {
		return id
	}
	return name
}

func (r *Request) add(kind, id string) {
	if kind != "" && id != "" {
		r.Refs[Ref{kind, id}] = true
	}
}
