package routing

import (
	"strings"
	"testing"
)

func TestOperationOfABody(t *testing.T) {
	for _, tt := range []struct {
		body, name string
		unordered  bool
	}{
		{`{"jsonrpc":"2.0","method":"tools/call","params":{"name":"add","arguments":{"name":"x"}}}`, "tool add", true},
		{`{"method":"tools/call","params":{"name":"add","arguments":{"text":"cut o`, "tool add", true},
		{`{"jsonrpc":"2.0","method":"resources/read"}`, "rpc resources/read", true},
		{`{"jsonrpc":"2.0","method":"user.rename","params":{"name":"Ada"}}`, "rpc user.rename", false},
		{`{"jsonrpc":"2.0","method":"` + "\x1b[2J" + `"}`, "", false},
		{`{"jsonrpc":"2.0","method":"` + strings.Repeat("a", 65) + `"}`, "", false},
		{`{"query":"{ cart }"}`, "", true},
		{`{"query":"\n  query Cart($id: ID) {` + strings.Repeat(" cart", 500) + `}","operationName":null}`, "graphql Cart", true},
		{`{"query":"fragment F on T { id } query Cart { ...F }","operationName":"Cart"}`, "graphql Cart", true},
		{`{"query":"mutation Buy { buy }"}`, "graphql Buy", false},
		{`{"query":"query Cart { cart } mutation Buy { buy }","operationName":"Buy"}`, "graphql Buy", false},
		{`{"operationName":"Persisted"}`, "graphql Persisted", false},
		{`{"query":"UPDATE carts SET items = '{}'"}`, "", false},
		{`{"query":"mutation rates in mice"}`, "", false},
		{`{"query":"#golang"}`, "", false},
		{`{"query":"# the cart\n query Cart { cart }"}`, "graphql Cart", true},
		{`{"method":"tools\/call","params":{"name":"add"}}`, "tool add", true},
		{`{"method":"card"}`, "", false},
	} {
		if _, got := subjectOf(requestFrom("POST /"), []byte(tt.body)); got.Name != tt.name || got.Unordered != tt.unordered {
			t.Errorf("%s: got %+v", tt.body, got)
		}
	}
}
