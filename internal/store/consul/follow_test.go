package consul

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// Follow reports each record that is created or deleted under the prefix, including the last one, and no others.
func TestFollow_ReportsChangesBelowPrefix(t *testing.T) {
	s := openStore(t, consulAddr(t), "a")
	term := campaign(t, s)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	seen := make(chan string, 100)
	go s.Follow(ctx, "tokens/", func(all []KV) {
		var entries []string
		for _, kv := range all {
			entries = append(entries, fmt.Sprintf("%s=%s", kv.Key, kv.Value))
		}
		seen <- strings.Join(entries, " ")
	})
	awaitRecords := func(want string) {
		t.Helper()
		for got := "?"; got != want; {
			got = await(t, "update with the records "+want, seen)
			if strings.Contains(got, "gangs/") {
				t.Fatalf("Follow reported a key outside its prefix: %s", got)
			}
		}
	}
	commit := func(changes ...gang.Change) {
		t.Helper()
		if _, err := term.Commit(ctx, []gang.Batch{changes}); err != nil {
			t.Fatal(err)
		}
	}
	awaitRecords("")
	commit(gang.Change{Key: "tokens/a", Value: []byte("1")}, gang.Change{Key: "gangs/a", Value: []byte("2")})
	awaitRecords("tokens/a=1")
	commit(gang.Change{Key: "tokens/a"})
	awaitRecords("")
}
