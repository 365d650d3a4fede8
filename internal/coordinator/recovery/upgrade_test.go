package recovery

import (
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

var upgradedAt = time.Date(2027, 6, 1, 12, 0, 0, 0, time.UTC)

// recordsOfRelease returns the records that a release left in Consul.
func recordsOfRelease(t *testing.T, release string) map[string][]byte {
	t.Helper()
	text, err := os.ReadFile("../../../e2e/compat/testdata/" + release + "/consul.json")
	if err != nil {
		t.Fatal(err)
	}
	var pairs []struct {
		Key   string
		Value []byte
	}
	if err := json.Unmarshal(text, &pairs); err != nil {
		t.Fatal(err)
	}
	stored := make(map[string][]byte)
	for _, p := range pairs {
		stored[strings.TrimPrefix(p.Key, "gangd/")] = p.Value
	}
	return stored
}

// applyRepairs writes a new leader's repairs to stored, and checks that the next leader has none.
func applyRepairs(t *testing.T, stored map[string][]byte) Inheritance {
	t.Helper()
	found, err := Reconcile(records(stored), upgradedAt)
	if err != nil || len(found.Damages) > 0 {
		t.Fatalf("error %v, damages %v", err, found.Damages)
	}
	for _, change := range found.Repairs {
		stored[change.Key] = change.Value
	}
	next, err := Reconcile(records(stored), upgradedAt.Add(time.Minute))
	if err != nil || len(next.Repairs) > 0 {
		t.Errorf("the next leader got error %v and repairs %v, want neither", err, next.Repairs)
	}
	return found
}

func TestUpgrade_GivesQuarantinesAnExpiryAndATenant(t *testing.T) {
	for _, release := range []string{"6e0c557", "2957c51d", "3bb55ab6", "9f687a1c"} {
		t.Run(release, func(t *testing.T) {
			stored := recordsOfRelease(t, release)
			found := applyRepairs(t, stored)
			if len(found.Quarantines) != 1 || len(found.Repairs) != 1 {
				t.Fatalf("%d quarantines and %d repairs, want one of each", len(found.Quarantines), len(found.Repairs))
			}
			q := found.Quarantines[0]
			culprit, err := gang.DecodeRecord(gang.RecordKey(q.Gang), stored[gang.RecordKey(q.Gang)])
			if err != nil {
				t.Fatal(err)
			}
			if q.Until != upgradedAt.Add(time.Hour).UnixMilli() || q.Tenant != culprit.Tenant || q.Version != 1 {
				t.Errorf("got %+v, want version 1, an hour, and tenant %s", q, culprit.Tenant)
			}
		})
	}
}

func TestUpgrade_ErasesOnlyTheSecretsOfEndedGangs(t *testing.T) {
	const id, secret = gang.ID("secret-eg4rfoj5"), `"TOKEN":"example"`
	stored := recordsOfRelease(t, "3bb55ab6")
	hasSecret := func(spec []byte) bool { return bytes.Contains(spec, []byte(secret)) }
	found := applyRepairs(t, stored)
	if !hasSecret(stored[gang.SpecKey(id)]) || !hasSecret(gang.Encode(found.Specs[id])) {
		t.Fatal("a queued gang lost its secret")
	}
	key := gang.RecordKey(id)
	stored[key] = bytes.Replace(stored[key], []byte(`"state":"queued"`), []byte(`"state":"cancelled"`), 1)
	found = applyRepairs(t, stored)
	if hasSecret(stored[gang.SpecKey(id)]) || hasSecret(gang.Encode(found.Specs[id])) {
		t.Error("a cancelled gang kept its secret")
	}
}
