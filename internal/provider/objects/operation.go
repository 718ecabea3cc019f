// Package objects describes what a request to a model API does with the objects of the provider's account: which it names, lists
// and creates. Access decisions rest on it, so it rejects what it cannot read. Package modelapi only finds hints for the choice
// of a backend, and may miss an ID.
package objects

import (
	"net/http"
	"regexp"
	"strings"
)

// Ref names an object.
type Ref struct {
	// Kind is the object's collection, such as "files".
	Kind, ID string
}

// The kinds that have rules of their own.
const (
	Responses    = "responses"
	Items        = "items" // of a response's output
	Completions  = "chat/completions"
	Interactions = "interactions"
	// UploadSessions are those of Google's resumable upload.
	UploadSessions = "upload_sessions"

	files      = "files"
	containers = "containers"
	// account is the kind of the objects that no user can create.
	account = "account"
)

// Action is what a request does.
type Action uint8

// The actions.
const (
	// Manage is every request that is not known to have another Action.
	Manage Action = iota
	// Run runs or describes a model, and stores nothing.
	Run
	// Create may add an object to a collection.
	Create
	// List lists a collection.
	List
	// Use concerns one object, or a part of it.
	Use
)

// Operation is the meaning of a request's method and path.
type Operation struct {
	Action Action
	// Ref has no Kind for Manage and Run, and has an ID only for Use.
	Ref
	// Part is the path after the ID, such as "/content" or ":cancel".
	Part string

	rawUpload bool // the body is a file's bytes
}

const (
	azureDeployment = `(?:(?:deployments|engines)/[\w.-]+/)?`
	googleModel     = `(?:models|tunedModels|endpoints)/[\w.@-]+`
)

var (
	// basePath matches what providers put before an endpoint. It has no wildcard that could match a path of account management.
	basePath = regexp.MustCompile(`^(?:(?:v\d\w*|api|beta|openai|anthropic|inference|compatible-mode|compatibility|upload|download|` +
		`projects/[\w-]+/locations/[\w-]+|publishers/[\w-]+|endpoints/openapi)/)*`)

	runsModel = regexp.MustCompile(`^(?:` + azureDeployment +
		`(?:completions|embeddings|audio/(?:speech|transcriptions|translations)|images/(?:generations|edits|variations))|` +
		`moderations|decisions|responses/(?:compact|input_tokens)|messages/count_tokens|fim/completions|ocr|` +
		`chat|completion|generate|generate_stream|infill|embed|embedding|rerank|reranking|score|classify|pooling|tokenize|detokenize|show|` +
		`apply-template|` +
		googleModel + `:(?:generateContent|streamGenerateContent|embedContent|batchEmbedContents|countTokens|computeTokens|` +
		`predict|rawPredict|streamRawPredict)|` +
		`model/[\w.:%-]+/(?:converse|converse-stream|invoke|invoke-with-response-stream|count-tokens))$`)
	// readsModel also matches the handshakes of live sessions, and the root, at which clients check that a server is up.
	readsModel = regexp.MustCompile(`^(?:models(?:/[\w.:@%/-]+)?|tags|ps|status|props|version|health|realtime(?:/translations)?|` +
		`ws/[\w./]+BidiGenerate(?:Content|Music))?$`)

	// inCollection splits a path into a collection, an ID and a part. A collection belongs here only if its objects reach others
	// solely by their IDs. An eval, for one, can search all stored responses.
	inCollection = regexp.MustCompile(`^(?:` + googleModel + `/|` + azureDeployment + `)` +
		`(responses|chat/completions|conversations|files|uploads|batches|messages/batches|vector_stores|containers|assistants|threads|` +
		`videos|skills|fine_tuning/jobs|cachedContents|fileSearchStores|interactions|operations)` +
		`(?:/([\w.=%-]+)([/:][\w./:=-]+)?)?$`)

	// otherCreations has the paths that create objects and are not those of their collections, by kind.
	otherCreations = map[string]*regexp.Regexp{
		"messages":   regexp.MustCompile(`^messages$`),
		"threads":    regexp.MustCompile(`^threads/runs$`),
		"videos":     regexp.MustCompile(`^videos/(?:edits|extensions)$`),
		"batches":    regexp.MustCompile(`^` + googleModel + `:(?:batchGenerateContent|asyncBatchEmbedContent)$`),
		"operations": regexp.MustCompile(`^` + googleModel + `:predictLongRunning$`),
	}
)

// OperationOf classifies a request. url is an escaped path without ".." segments, and may have a query.
func OperationOf(method, url string) Operation {
	path, _, _ := strings.Cut(url, "?")
	path = strings.Trim(strings.ReplaceAll(path, "//", "/"), "/")
	base := basePath.FindString(path)
	path = strings.ReplaceAll(path[len(base):], "%3A", ":")
	for kind, pattern := range otherCreations {
		if method == http.MethodPost && pattern.MatchString(path) {
			return Operation{Action: Create, Kind: kind}
		}
	}
	if method == http.MethodPost && runsModel.MatchString(path) {
		return Operation{Action: Run}
	}
	match := inCollection.FindStringSubmatch(path)
	if match == nil {
		reads := method == http.MethodGet || method == http.MethodHead
		if reads && readsModel.MatchString(path) && !hidesOperation(path) {
			return Operation{Action: Run}
		}
		return Operation{}
	}
	op := Operation{Ref: Ref{match[1], match[2]}, Part: match[3]}
	op.rawUpload = strings.HasPrefix(base, "upload/") && (op.Kind == files || op.Part == ":uploadToFileSearchStore")
	switch {
	case op.ID != "":
		op.Action = Use
	case method == http.MethodPost:
		op.Action = Create
	case method == http.MethodGet:
		op.Action = List
	default:
		return Operation{}
	}
	return op
}

// hidesOperation reports whether what looks like a model's name may be the path of one of Google's operations.
func hidesOperation(path string) bool {
	return strings.Contains(path, "operations") || strings.Contains(strings.ReplaceAll(path, "%2F", "/"), "%")
}
