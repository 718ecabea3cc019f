package routing

import (
	"bytes"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxSubjectBytes is how much of a body is searched for its subject.
const maxSubjectBytes = 16 << 10

// subjectOf returns the job.Call.Subject of a plain call. Calls are alike if they have the same method and path. An API in the style of
// RPC has one path for many things, so the operation and the destination in a call's parameters count too. It also returns
// the operation in a JSON body.
func subjectOf(q *job.Request, content []byte) (uint32, kinds.Operation) {
	path, query, _ := strings.Cut(q.URL, "?")
	operation, _ := q.Header("X-Amz-Target")
	sum := addHash(addHash(addHash(0, q.Method), path), operation)
	for parameter := range strings.SplitSeq(query, "&") {
		if name, value, _ := strings.Cut(parameter, "="); namesSubject(name) {
			sum = addHash(sum, value)
		}
	}
	content = content[:min(len(content), maxSubjectBytes)]
	if bytes.HasPrefix(content, []byte("{")) {
		var rpc rpcMembers
		modelapi.OuterStrings(content, func(parent, name, value []byte) {
			isTool := string(parent) == "params" && string(name) == "name"
			isSubjectField := parent == nil && namesSubject(name)
			if isTool || isSubjectField {
				sum = addHash(sum, value)
			}
			if isTool {
				rpc.tool = value
			} else if parent == nil {
				rpc.set(name, value)
			}
		})
		if q.Method != http.MethodPost {
			return sum | 1, kinds.Operation{}
		}
		return sum | 1, rpc.operation()
	}
	for field := range bytes.SplitSeq(content, []byte("&")) {
		if name, value, _ := bytes.Cut(field, []byte("=")); namesSubject(name) {
			sum = addHash(sum, value)
		}
	}
	return sum | 1, kinds.Operation{}
}

// namesSubject reports whether a parameter is the operation of JSON-RPC, GraphQL or AWS, or a destination with a limit of its own.
func namesSubject[T string | []byte](name T) bool {
	switch string(name) {
	case "method", "operationName", "Action", "action", "channel", "channel_id", "chat_id", "TableName", "QueueUrl", "StreamName":
		return true
	}
	return false
}

// addHash continues an FNV-1a hash. Package hash/fnv would allocate.
func addHash[T string | []byte](sum uint32, text T) uint32 {
	const prime = 16777619
	for i := range len(text) {
		sum = (sum ^ uint32(text[i])) * prime
	}
	return sum * prime
}
