package issuers

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// Describe implements Member.
func (b Backend) Describe() Backend { return b }

const first, second, vLLM, otherVLLM, ollama Account = 1, 2, 3, 4, 5

func mixedPool(down ...Account) []Backend {
	pool := []Backend{
		{Account: first}, {Account: second}, {Account: vLLM, Server: true}, {Account: otherVLLM, Server: true},
		{Account: ollama, Server: true, IgnoresIDs: true},
	}
	for i := range pool {
		pool[i].Down = slices.Contains(down, pool[i].Account)
	}
	return pool
}

func accountsOf(backends []Backend) (accounts []Account) {
	for _, b := range backends {
		accounts = append(accounts, b.Account)
	}
	return accounts
}

func TestChoose(t *testing.T) {
	type list = []Account
	content, response := OfContent("a"), OfID("resp_1")
	for name, tt := range map[string]struct {
		key                 Key
		issuer              Account
		refused, down, want list
	}{
		"a response is not sought at Ollama":       {key: response, want: list{first, second, vLLM, otherVLLM}},
		"not even when all others have refused":    {key: response, refused: list{1, 2, 3, 4}, want: list{1, 2, 3, 4}},
		"a conversation is not sought at a server": {key: OfID("conv_1"), refused: list{first}, want: list{second}},
		"content waits for its account":            {key: content, issuer: second, want: list{second}},
		"an outage moves it to a provider":         {key: content, issuer: second, down: list{second}, want: list{first}},
		"and back if that refuses":                 {key: content, issuer: second, down: list{second}, refused: list{first}, want: list{second}},
		"a server's content goes to any server":    {key: content, issuer: vLLM, want: list{vLLM, otherVLLM, ollama}},
		"unknown content asks providers first":     {key: content, want: list{first, second}},
		"and then servers":                         {key: content, refused: list{first, second}, want: list{vLLM, otherVLLM, ollama}},
		"uploads stay at home":                     {key: OfUser("ada"), issuer: second, want: list{second}},
	} {
		var table Table
		table.Found(tt.key, tt.issuer)
		for _, a := range tt.refused {
			table.Refused(tt.key, a, true)
		}
		if got := accountsOf(Choose(&table, tt.key, mixedPool(tt.down...), true)); !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}

func TestHomesSpreadOverTheCheapestAccountsInAnyOrder(t *testing.T) {
	pool := []Backend{{Account: first}, {Account: second}, {Account: 3, SpillAfter: time.Second}}
	users := map[Account]int{}
	for i := range 100 {
		k := OfUser(fmt.Sprint(i))
		home := Choose(new(Table), k, pool, false)
		slices.Reverse(pool)
		if again := Choose(new(Table), k, pool, false); len(home) != 1 || !slices.Equal(home, again) {
			t.Fatalf("user %d has the homes %v and %v", i, home, again)
		}
		users[home[0].Account]++
	}
	if users[first] < 30 || users[second] < 30 || users[3] > 0 {
		t.Errorf("the accounts have %v users", users)
	}
}

func TestHomeOutlastsAnOutage(t *testing.T) {
	var table Table
	k := OfUser("ada")
	table.Found(k, first)
	standIn := Choose(&table, k, mixedPool(first), false)[0].Account
	table.Found(k, standIn)
	if home := table.Issuer(k); standIn == first || home != first {
		t.Errorf("uploads went to %d during the outage, and go to %d after it", standIn, home)
	}
}
