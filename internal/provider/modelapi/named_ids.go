package modelapi

import (
	"bytes"
	"slices"
	"strings"
)

const (
	// maxIDBytes allows for LiteLLM, which encodes a deployment in each ID.
	maxIDBytes = 1024
	// maxNamedIDs limits the IDs of one request. They all belong to one backend, so a few identify it.
	maxNamedIDs = 16
)

// isCollection reports whether providers store objects under a path segment.
func isCollection(segment string) bool {
	switch segment {
	case "responses", "conversations", "files", "uploads", "batches", "vector_stores", "containers", "cachedContents", "interactions",
		"threads", "assistants", "videos", "fine_tuning", "fileSearchStores", "skills", "evals", "memory_stores", "vaults":
		return true
	}
	return false
}

// AddressesUploads reports whether a request that names no object creates or lists objects that later calls may combine, such as
// files. A response or a video is work, which any backend can do.
func AddressesUploads(url string) bool {
	path, _, _ := strings.Cut(url, "?")
	collection, _, _ := strings.Cut(path[strings.LastIndexByte(path, '/')+1:], ":") // Google: files:register
	switch collection {
	case "responses", "interactions", "videos", "batches":
		return false
	}
	return isCollection(collection)
}

// NamedState returns the IDs of the stored objects that a request names in its URL or its JSON body, without duplicates. If there are
// none, it returns the marks of the request's newest account-bound content instead. url is a path with a query. Of a resource name of
// Google, such as "files/abc", it returns the last segment, as WatchState does.
func NamedState(url string, body []byte) (ids, marks []string) {
	ids = addID(pathIDs(url), []byte(uploadID(url)))
	if firstToken(body) != '{' {
		return ids, nil
	}
	var (
		references []string
		content    newestContent
		// Other input items have an ID as well, but they carry their content. A tool's input may have a signature of its own.
		reference = typedMember{objectType: "item_reference", name: "id"}
		thinking  = typedMember{objectType: "thinking", name: signatureName}
	)
	withContent := carriesContent(url)
	for s := (memberScanner{text: body}); s.next(); {
		switch string(s.name) {
		case "previous_response_id", "previous_interaction_id", "conversation", "container", "container_id", "file_id", "file_ids",
			"input_file_id", "vector_store_id", "vector_store_ids", "assistant_id", "training_file", "validation_file":
			ids = addID(ids, s.value)
		case "cachedContent", "cached_content", "fileUri", "file_uri", "fileName", "file_name",
			"fileSearchStoreNames", "file_search_store_names":
			ids = addID(ids, resourceID(s.value))
		case "id", "type":
			references = addID(references, reference.add(&s.member))
			if s.depth == 2 && string(s.name) == "id" && (string(s.parent) == "conversation" || string(s.parent) == "container") {
				ids = addID(ids, s.value)
			}
		}
		if withContent && isContent(s.name, s.value) {
			content.add(s.value)
		} else if withContent {
			content.add(thinking.add(&s.member))
		}
	}
	if ids == nil && content[0] != nil {
		return nil, content.marks()
	}
	return append(ids, references...), nil
}

// uploadID returns the session in the URL of Google's resumable upload, or "".
func uploadID(url string) string {
	_, query, _ := strings.Cut(url, "?")
	for parameter := range strings.SplitSeq(query, "&") {
		if id, ok := strings.CutPrefix(parameter, "upload_id="); ok {
			return id
		}
	}
	return ""
}

func pathIDs(url string) (ids []string) {
	path, _, _ := strings.Cut(url, "?")
	previous := ""
	for segment := range strings.SplitSeq(path, "/") {
		switch segment {
		case "jobs": // fine_tuning/jobs/ID
			continue
		case "compact", "input_tokens", "runs": // an operation, not an ID
		default:
			if isCollection(previous) {
				id, _, _ := strings.Cut(segment, ":") // Google: batches/ID:cancel
				ids = addID(ids, []byte(id))
			}
		}
		previous = segment
	}
	return ids
}

func addID(ids []string, id []byte) []string {
	if len(id) == 0 || len(id) > maxIDBytes || len(ids) == maxNamedIDs || slices.Contains(ids, string(id)) {
		return ids
	}
	return append(ids, string(id))
}

// resourceID returns the ID at the end of a resource name or URI of Google, or nil if name is something else, such as a video's URL.
func resourceID(name []byte) []byte {
	slash := bytes.LastIndexByte(name, '/')
	if slash < 0 {
		return nil
	}
	switch string(name[bytes.LastIndexByte(name[:slash], '/')+1 : slash]) {
	case "files", "cachedContents", "batches", "fileSearchStores":
		return name[slash+1:]
	}
	return nil
}

// typedMember finds a member of the objects with a given "type", in either order.
type typedMember struct {
	objectType, name string

	object int
	value  []byte
	typed  bool
}

// add takes the next member. It returns the value once it has seen both the member and the type.
func (t *typedMember) add(m *member) []byte {
	if t.object != m.object {
		t.object, t.value, t.typed = m.object, nil, false
	}
	switch string(m.name) {
	case t.name:
		t.value = m.value
	case "type":
		t.typed = string(m.value) == t.objectType
	default:
		return nil
	}
	if !t.typed {
		return nil
	}
	return t.value
}
