package task

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

func TestProtection_LastsFromItsFirstStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, started := new(Driver), time.Now().Add(-time.Minute)
		config := plugin.TaskConfig{ID: "t", Env: map[string]string{"NOMAD_JOB_ID": taskconfig.ProtectJobPrefix + "pool"}}
		if _, err := d.startUploadHold(config, started); err != nil {
			t.Fatal(err)
		}
		hold, _ := d.holds.Load("t")
		if _, err := hold.(*uploadHold).Wait(t.Context()); err != nil || time.Since(started) != taskconfig.ProtectFor {
			t.Errorf("it ended after %s: %v", time.Since(started), err)
		}
	})
}
