package main

import (
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
)

func TestTokenScripts(t *testing.T) {
	c := serve(t, "AQUIFER_API_TOKENS=api-token-0123456789", "AQUIFER_ADMIN_TOKENS=admin-token-0123456789",
		"AQUIFER_USER_TOKENS=eve=user-token-0123456789")
	p := scripts("testdata/tokens")
	p.Setup = func(e *testscript.Env) error {
		e.Setenv("AQUIFER_SERVER", c.url)
		return nil
	}
	testscript.Run(t, p)
}
