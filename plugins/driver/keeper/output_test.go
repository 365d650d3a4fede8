package keeper

import (
	"os"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/plugins/driver/lane"
)

// Nomad gives a task /dev/null if its logs block has disabled = true.
func TestOutput_AwaitsNoCollectorIfNomadLogsAreDisabled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutput(lane.Dir(t.TempDir()), lane.Config{StdoutPath: os.DevNull, StderrPath: os.DevNull}, hclog.NewNullLogger())
		o.streams["stdout"].write([]byte("a line\n"))
		flushed := false
		go func() {
			o.flush(t.Context())
			flushed = true
		}()
		synctest.Wait()
		if !flushed {
			t.Error("flush blocks although there is no log collector")
		}
	})
}
