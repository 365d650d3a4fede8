package diskpressure

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/gangd/gangd/plugins/driver/tenantcache"
)

func TestExamine_CountsWhatALaneHasCached(t *testing.T) {
	n := newNode(t, "size=20m")
	n.addLane("hog")
	n.addLane("other")
	n.write("other/file", 3*mib)
	lease, err := tenantcache.In(n.volume.Dir).Acquire("acme", nil, "hog")
	must(t, err)
	defer lease.Release()
	must(t, os.WriteFile(filepath.Join(lease.View(), tenantcache.CacheDir, "dataset"), make([]byte, 16*mib), 0o600))
	if p := n.volume.MeasurePressure(t.Context(), n.stateDir); p.GetLane() != "hog" || !p.GetOffender() {
		t.Errorf("got %v, want the lane that filled its cache", p)
	}
}
