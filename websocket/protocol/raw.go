package protocol

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"unicode/utf8"
)

// The first member of a payload that wraps a message of a raw backend.
const (
	wrapText   = "$text"
	wrapBinary = "$binary"
)

// RawPayload returns the payload that stands for one message to or from a raw backend. A text message that is JSON is its own
// payload. Other text becomes {"$text":"…"}, as does JSON that would be mistaken for such a wrapper, and a binary message
// becomes {"$binary":"<base64>"}. Text that is not UTF-8 counts as binary. The result does not share memory with message.
func RawPayload(message []byte, binary bool) []byte {
	switch {
	case binary || !utf8.Valid(message):
		return append(base64.StdEncoding.AppendEncode([]byte(`{"`+wrapBinary+`":"`), message), '"', '}')
	case wrapper(message) == "" && jsontext.Value(message).IsValid(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)):
		return bytes.Clone(message)
	}
	payload, _ := jsontext.AppendQuote([]byte(`{"`+wrapText+`":`), message) // fails only for invalid UTF-8
	return append(payload, '}')
}

// RawMessage is the inverse of RawPayload. The result may share memory with payload.
func RawMessage(payload []byte) (message []byte, binary bool, err error) {
	name := wrapper(payload)
	if name == "" {
		return payload, false, nil
	}
	var members map[string]*string
	if jsonv2.Unmarshal(payload, &members) != nil || len(members) != 1 || members[name] == nil {
		return nil, false, errors.New("payload." + name + " must be a string and the payload's only member")
	}
	if name == wrapText {
		return []byte(*members[name]), false, nil
	}
	if message, err = base64.StdEncoding.DecodeString(*members[name]); err != nil {
		return nil, false, errors.New("payload." + name + " must be padded base64: " + err.Error())
	}
	return message, true, nil
}

// wrapper returns the name of an object's first member if that is wrapText or wrapBinary.
func wrapper(payload []byte) string {
	const space = " \t\r\n"
	rest, object := bytes.CutPrefix(bytes.TrimLeft(payload, space), []byte("{"))
	switch rest = bytes.TrimLeft(rest, space); {
	case object && bytes.HasPrefix(rest, []byte(`"`+wrapText+`"`)):
		return wrapText
	case object && bytes.HasPrefix(rest, []byte(`"`+wrapBinary+`"`)):
		return wrapBinary
	}
	return ""
}
