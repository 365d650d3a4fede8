package taskconfig

import (
	"strings"
	"testing"
)

func TestParse_ParkMemory(t *testing.T) {
	for attributes, want := range map[string]struct {
		bytes int64
		err   string
	}{
		`"park_memory": "512GiB"`:                   {bytes: 512 << 30},
		`"park_memory": "1.5 TiB"`:                  {bytes: 3 << 39},
		`"park_memory": null`:                       {},
		`"park_memory": 512`:                        {err: `park_memory: "512" is not a size`},
		`"park_memory": "0GiB"`:                     {err: `park_memory: "0GiB" is not between`},
		`"park_memory": "999999999TiB"`:             {err: `park_memory: "999999999TiB" is not between`},
		`"park_memory": "${meta.ram}"`:              {err: `park_memory: "${meta.ram}" contains a variable`},
		`"park_memory": "1GiB", "protocol": "none"`: {err: `park_memory: requires protocol = "gangd"`},
	} {
		s, errs := parseJSON(t, `{"command": "sh", `+attributes+`}`)
		if s.ParkBytes != want.bytes || !strings.HasPrefix(joinErrors(errs), want.err) || len(errs) != min(len(want.err), 1) {
			t.Errorf("%s: unexpected result: %d bytes, errors %v", attributes, s.ParkBytes, errs)
		}
	}
}
