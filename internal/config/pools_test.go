package config

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// loadPool loads a configuration that has the text rest on line 6, inside a valid pool block.
func loadPool(t *testing.T, rest string) (*Agent, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "agent.hcl")
	src := "blob { url = \"file:///blobs\" }\npool \"a\" {\ngpu = \"H100-80GB\"\nmax = 4\nhourly_price = 0.1\n" + rest + "\n}\n"
	if err := os.WriteFile(path, []byte(src), 0o600); err != nil {
		t.Fatal(err)
	}
	return LoadAgent(path)
}

func TestPools_ReadsAllSettings(t *testing.T) {
	a, err := loadPool(t, `min = 3
		spot = true
		memory = "2TiB"
		fanout = { leaf = 2, spine = 3 }
	}
	autoscaling {
		max_hourly_cost = 0.3
		max_spot_share = 0.5
		scale_down_delay = "1m"`)
	if err != nil {
		t.Fatal(err)
	}
	want := capacity.DefaultConfig()
	want.MaxHourlyCost = 0.3
	want.MaxSpotShare = 0.5
	want.ScaleDownAfter = time.Minute
	want.Pools = []capacity.Pool{{
		Name: "a", NodeClass: "a", GPUs: 8, GPU: "H100-80GB", GPUMemoryMiB: 76293, Allocatable: cluster.Resources{MemoryMiB: 2 << 20},
		DomainSize: map[string]int{"leaf": 2, "spine": 6}, Min: 3, Max: 4, Price: 0.1, Spot: true, Boot: 10 * time.Minute,
	}}
	if !reflect.DeepEqual(a.Capacity, want) {
		t.Errorf("got  %+v\nwant %+v", a.Capacity, want)
	}
}

func TestPools_ErrorsNameFileAndLine(t *testing.T) {
	const required = "\ngpu = \"A100-40GB\"\nmax = 1\nhourly_price = 1"
	for _, c := range []struct{ rest, line, mentions string }{
		{"min = 5", "6", "max is 4"},
		{"gpus = 0", "6", "between 1 and 64"},
		{"price = 1", "6", "Unsupported argument"},
		{"fanout = { rack = 2 }", "6", "Unknown level"},
		{`boot_timeout = "5m"`, "6", "longer than boot_time"},
		{"}\npool \"a\" {" + required, "7", "Duplicate pool"},
		{"}\npool \"a b\" {" + required, "7", "Invalid name"},
		{"}\npool \"b\" {", "7", "hourly_price"},
		{"}\npool \"b\" {\nnode_class = \"a\"" + required, "8", "already belongs"},
		{"}\npool \"b\" {\ngpu = \"L4\"\nmax = 1\nhourly_price = 1", "7", "Set gpu_memory"},
		{"}\nautoscaling {\nmax_spot_share = 50", "8", "between 0 and 1"},
		{"min = 4\n}\nautoscaling {\nmax_hourly_cost = 0.3", "9", "minimum sizes"},
	} {
		_, err := loadPool(t, c.rest)
		if err == nil || !strings.Contains(err.Error(), "agent.hcl:"+c.line) || !strings.Contains(err.Error(), c.mentions) {
			t.Errorf("%q: want line %s and %q, got %v", c.rest, c.line, c.mentions, err)
		}
	}
}
