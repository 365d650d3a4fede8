package taskconfig

import (
	"strings"
	"testing"
)

func TestReview_ParkMemory(t *testing.T) {
	for attributes, want := range map[string]struct {
		bytes int64
		fault string
	}{
		`"park_memory": "512GiB"`:                   {bytes: 512 << 30},
		`"park_memory": "1.5 TiB"`:                  {bytes: 3 << 39},
		`"park_memory": null`:                       {},
		`"park_memory": 512`:                        {fault: `park_memory: "512" is not a size`},
		`"park_memory": "0GiB"`:                     {fault: `park_memory: "0GiB" is not between`},
		`"park_memory": "999999999TiB"`:             {fault: `park_memory: "999999999TiB" is not between`},
		`"park_memory": "${meta.ram}"`:              {fault: `park_memory: "${meta.ram}" contains a variable`},
		`"park_memory": "1GiB", "protocol": "none"`: {fault: `park_memory: requires protocol = "gangd"`},
	} {
		s, faults := review(t, `{"command": "sh", `+attributes+`}`)
		if s.ParkBytes != want.bytes || !strings.HasPrefix(told(faults), want.fault) || len(faults) != min(len(want.fault), 1) {
			t.Errorf("%s: %d bytes, faults %v", attributes, s.ParkBytes, faults)
		}
	}
}
