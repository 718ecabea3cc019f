package modelapi

import (
	"bytes"
	"strings"
)

// Some content of a conversation works only in the account that has produced it. OpenAI refuses another account's reasoning and
// compaction items, and Anthropic drops another organization's thinking blocks without an error. The client sends such content back
// unchanged, so a mark, which is its ID or the start of its text, identifies it in both the response and the next request.
//
// Gemini's thought signatures get no mark, because its SDK does not tie them to an account.

const (
	// markBytes is the length of a mark. A signature starts with a header that many others share.
	markBytes = 384
	// maxMarks limits the marks of one request. The newest nearly always identifies the account.
	maxMarks = 4

	encryptedPrefix = "encrypted_"
	signatureName   = "signature"
	reasoningPrefix = "rs_"
)

// carriesContent reports whether a path is that of a conversation in the Responses or the Messages API.
func carriesContent(url string) bool {
	path, _, _ := strings.Cut(url, "?")
	return strings.HasSuffix(path, "/responses") || strings.HasSuffix(path, "/responses/compact") || strings.HasSuffix(path, "/messages")
}

// isContent reports whether a JSON member is encrypted content or the ID of a reasoning item.
func isContent(name, value []byte) bool {
	return bytes.HasPrefix(name, []byte(encryptedPrefix)) || string(name) == "id" && bytes.HasPrefix(value, []byte(reasoningPrefix))
}

// markOf returns the first letters and digits of an escaped JSON string. It skips the symbols of Base64, which some encoders escape.
func markOf(value []byte) string {
	mark := make([]byte, 0, markBytes)
	for i := 0; i < min(len(value), maxIDBytes) && len(mark) < markBytes; i++ {
		switch c := value[i]; {
		case bytes.HasPrefix(value[i:], []byte(`\u`)):
			i += len(`u0000`)
		case '0' <= c && c <= '9', 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z':
			mark = append(mark, c)
		}
	}
	return string(mark)
}

// newestContent holds the last values of a request that have a mark, newest first.
type newestContent [maxMarks][]byte

func (n *newestContent) add(value []byte) {
	if len(value) > 0 {
		copy(n[1:], n[:])
		n[0] = value
	}
}

func (n *newestContent) marks() (marks []string) {
	for _, value := range n {
		if value != nil {
			marks = append(marks, markOf(value))
		}
	}
	return marks
}
