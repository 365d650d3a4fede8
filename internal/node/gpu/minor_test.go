package gpu

import "testing"

func TestMinor_MatchesTheInventory(t *testing.T) {
	l, err := Open(Config{NVML: NVMLMockDGXH100, Mock: Mock{Node: "n1"}})
	if err != nil {
		t.Fatal(err)
	}
	gpus, err := l.GPUs()
	if err != nil {
		t.Fatal(err)
	}
	for _, g := range gpus {
		if minor, err := l.Minor(g.UUID); minor != g.Minor || err != nil {
			t.Errorf("GPU %d: %d, %v; want %d", g.Index, minor, err, g.Minor)
		}
	}
	if _, err := l.Minor("GPU-of-another-node"); err == nil {
		t.Error("an unknown GPU has a minor number")
	}
}
