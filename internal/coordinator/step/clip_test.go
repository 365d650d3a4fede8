package step

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestClip_QuotationStaysHiddenWhereverItStarts(t *testing.T) {
	for _, start := range []string{" (its last line: ", "; last output: ", "rank 0: c10::Error: "} {
		for offset := range 2 * maxStoredMessage {
			own := strings.Repeat("a", offset%4) + strings.Repeat("𝄞", offset/4)
			clipped := Clip(own + start + strings.Repeat("#", 300))
			for _, reason := range []string{clipped, Clip("backing off: " + clipped + "; retries exhausted")} {
				if got := gang.WithoutQuotes(reason); strings.Contains(got, "#") {
					t.Fatalf("WithoutQuotes() = %q, want the quotation removed", got)
				}
			}
		}
	}
}

func TestClip_ViewersKeepTheCauseOfOtherReasons(t *testing.T) {
	reason := Clip(strings.Repeat("failed to dispatch: ", 50) + "connection refused")
	if got := gang.WithoutQuotes(reason); !strings.HasSuffix(got, "connection refused") {
		t.Errorf("WithoutQuotes() = %q, want it to end with the cause", got)
	}
}
