package knownhosts

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestFullSetKeepsTheHostsInUseAndDropsTheOthersAfterEightDays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Set
		for i := range maxHosts {
			s.Add(fmt.Sprint(i))
		}
		time.Sleep(8 * 24 * time.Hour)
		s.Add("0")
		if s.Add("new"); s.Has("new") || !s.Has("1") {
			t.Error("a new host has replaced one from eight days ago")
		}
		time.Sleep(24 * time.Hour)
		if s.Add("new"); !s.Has("new") || !s.Has("0") || s.Has("1") {
			t.Errorf("after nine days: new %v, in use %v, unused %v", s.Has("new"), s.Has("0"), s.Has("1"))
		}
	})
}
