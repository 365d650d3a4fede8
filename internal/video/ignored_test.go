package video

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

func TestIgnoredFieldsAndVersion_SurviveAFailoverAndReachWebhooks(t *testing.T) {
	w := newWorld(t)
	w.register(allEventsURL)
	r := request("a", "1", func(r *Request) { r.Ignored = []string{"flow_shift"} })
	r.Plan.Gang.Pins = gang.Pins{{Kind: gang.PinModel, Name: "tuned", Digest: strings.Repeat("b", 64)}}
	w.mustCreate(r)
	w.restart()
	w.tick(time.Second)
	w.settle()
	_, deliveries := w.machine.Webhooks("a")
	if len(deliveries) != 2 {
		t.Fatalf("got %d deliveries, want the start and the end", len(deliveries))
	}
	want := `"version":"` + r.Plan.Model + `@bbbbbbbbbbbb","ignored_fields":["flow_shift"]`
	for _, d := range deliveries {
		if !strings.Contains(d.Body, want) {
			t.Errorf("the event is %s, want %s in it", d.Body, want)
		}
	}
	if without := request("a", "1", nil); r.Sum != without.Sum {
		t.Error("ignored fields changed the request's digest, so a retry would not find a video of release 0.5")
	}
}

func TestMergeIgnored_IsBounded(t *testing.T) {
	var names []string
	for i := range 256 {
		names = append(names, fmt.Sprint(i, strings.Repeat("\x01", 70)))
	}
	merged := MergeIgnored([]string{"n"}, names)
	if n := len(gang.Encode(merged)); n > 1100 || merged[0] != "n" || merged[len(merged)-1] != "..." {
		t.Errorf("got %d bytes: %q", n, merged)
	}
	if again := MergeIgnored(merged, []string{"n", "other"}); !slices.Equal(again, merged) {
		t.Errorf("a full list became %q", again)
	}
}
