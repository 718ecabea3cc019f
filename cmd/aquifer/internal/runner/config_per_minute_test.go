package runner

import (
	"reflect"
	"testing"
)

func TestFlagsReplaceRPMAndTPMOfTheFile(t *testing.T) {
	got := document{"rpm": 60, "tpm": 1000}.with(Options{RPS: "5", TPM: "2000"}.limits())
	if want := (document{"rps": "5", "cost": "llm_tokens", "costperminute": "2000"}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
