package devcluster

import (
	"path/filepath"
	"testing"

	"github.com/gangd/gangd/internal/node/gpulist"
)

func TestFindRealGPUs_ExplainsMissingGPUs(t *testing.T) {
	for script, want := range map[string]string{
		"echo the kernel module is not loaded >&2; exit 1":       "the kernel module is not loaded",
		`echo '{"gpus":[{"index":0,"fault":"MIG is enabled"}]}'`: "GPU 0 is unhealthy: MIG is enabled",
	} {
		plugin := filepath.Join(t.TempDir(), "gangd-device")
		writeProgram(t, plugin, script)
		_, err := findRealGPUs(t.Context(), plugin)
		requireMentions(t, err, want)
	}
}

func TestWidestGang_CountsFreeGPUsOfOneModel(t *testing.T) {
	list := gpulist.List{GPUs: []gpulist.GPU{
		{Model: "T400-4GB"},
		{Model: "A100-40GB"},
		{Model: "A100-40GB", Fault: "MIG is enabled"},
		{Model: "A100-40GB", ForeignUse: "in use"},
		{Model: "A100-40GB"},
	}}
	if got := WidestGang(list); got != 2 {
		t.Errorf("got %d, want 2", got)
	}
}
