package video

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// The expected values come from running this test on the release at commit 2957c51d.
func TestPlan_MatchesEarlierRelease(t *testing.T) {
	catalog := *testCatalog
	catalog.Models = []Model{testCatalog.Models[0]}
	catalog.Models[0].TakesImage = true
	for want, request := range map[string]Request{
		"sum f1987a5f0d11d8d731e6eb9c, cost 0.5774, gang 537ec999eebe":   {Prompt: "a sea"},
		"sum 5ec165999393311a14091384, cost 1.027464, gang 759ca9b906f0": {Prompt: "<é>", Negative: "people", Model: "wan", Size: "832x480", Seconds: 10, Tier: "interactive", Seed: new(int64(-2)), DeadlineSeconds: 60},
		"sum 0558fc5ee3f8d7ddad889ae1, cost 0.680342, gang 80d7b683bd00": {Prompt: "a sea", Tier: "batch", Seconds: 10, Image: &gang.Artifact{SHA256: "ab", Bytes: 1}, Metadata: map[string]string{"a": "b"}, Webhook: "https://a"},
	} {
		p, err := catalog.Plan(&request)
		if err != nil {
			t.Fatal(err)
		}
		spec, err := (&Record{ID: NewID(secret, "a", "1"), Request: request, Plan: *p, Seed: -2}).Spec()
		if err != nil {
			t.Fatal(err)
		}
		digest := sha256.Sum256(fmt.Append(nil, string(spec.Params), spec.GPUs, spec.Estimate, spec.Elastic, string(gang.Encode(spec.Inputs))))
		if got := fmt.Sprintf("sum %s, cost %s, gang %x", request.Sum("a"), p.Cost, digest[:6]); got != want {
			t.Errorf("got %q, want %q; params: %s", got, want, spec.Params)
		}
	}
}
