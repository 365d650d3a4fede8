package gang

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestWithoutQuotes_RemovesWhateverTheProgramPrinted(t *testing.T) {
	storedHead := strings.Repeat("a", 247) + "…" // as release 0.5 shortened a reason
	reasons := [][2]string{
		{"rank 0: exited with code 1 (its last line: %s); retries exhausted", "rank 0: exited with code 1"},
		{"rank 3 on n1 exited unexpectedly: killed by signal 6 (its last line: %s)", "rank 3 on n1 exited unexpectedly: killed by signal 6"},
		{"backing off until 10:00:00: rank 12: internal: %s", "backing off until 10:00:00: rank 12: internal"},
		{"lane on n1 closed: rank 0 failed (bad_model): %s", "lane on n1 closed: rank 0 failed (bad_model)"},
		{"no progress from any rank for 30s (step_timeout); last output: rank 9: %q", "no progress from any rank for 30s (step_timeout)"},
		{"rank 0: c10::Error: %s", "rank 0: c10::Error"},
		{`rank 0: Error("a"): %s`, `rank 0: Error("a")`},
		{`rank 0 failed (c10::Error("a")): %s`, `rank 0 failed (c10::Error("a"))`},
		{"checkpoint at step 4 is unusable, resuming from step 2: %s", "checkpoint at step 4 is unusable, resuming from step 2"},
		{"Gang g attempt 1: failed to save step 4: %s", "Gang g attempt 1: failed to save step 4"},
		{"checkpoint download failed: member 0 on n1: %s", "checkpoint download failed: member 0 on n1"},
		{"member 0 on n1 could not store its result: %s", "member 0 on n1 could not store its result"},
		{storedHead + "%s", storedHead},
	}
	rapid.Check(t, func(t *rapid.T) {
		reason := rapid.SampledFrom(reasons).Draw(t, "reason")
		line := rapid.OneOf(rapid.String(), rapid.StringMatching(`(["\\)\n]|rank 0: a: |; last output: )*`)).Draw(t, "line")
		quoting := fmt.Sprintf(reason[0], line)
		if got := WithoutQuotes(quoting); got != reason[1] {
			t.Errorf("got %q, want %q", got, reason[1])
		}
		var got [2]string
		err := json.Unmarshal(JSONWithoutQuotes(Encode([]string{quoting, "next: string"})), &got)
		if want := [2]string{reason[1], "next: string"}; err != nil || got != want {
			t.Errorf("in JSON: got %q and %v, want %q", got, err, want)
		}
	})
}

func TestWithoutQuotes_KeepsOtherReasons(t *testing.T) {
	for _, reason := range []string{
		"",
		"PSU swap… ticket 4711",
		"rank 0: exited with code 1; retries exhausted after attempt 2 (infra_retries = 1)",
		"rank 0 on n1 exited unexpectedly: OOM-killed: increase the memory",
		"member 1 on n2 was lost: no heartbeat for 30s",
	} {
		if got := WithoutQuotes(reason); got != reason {
			t.Errorf("WithoutQuotes(%q) = %q, want it unchanged", reason, got)
		}
	}
}
