package task

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/spool"
)

func TestUploadHold_EndsWithTheUploads(t *testing.T) {
	for name, c := range map[string]struct {
		want           time.Duration
		fails, stopped bool
	}{
		"a slow upload":        {want: time.Minute},
		"a failed upload":      {want: time.Minute, fails: true},
		"Nomad stops the task": {stopped: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			check := func(errs ...error) {
				if err := errors.Join(errs...); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			}
			config := validTask(t, "await_uploads = true")
			started, err := New("", hclog.NewNullLogger()).StartTask(t.Context(), config)
			d := New("", hclog.NewNullLogger())
			state := t.TempDir()
			alloc := allocdir.Dir(filepath.Join(t.TempDir(), "alloc"))
			d.config.StateDir = state
			check(spool.KeepLog(alloc, lane.DirOf(state, "lane"), spool.Log{Segments: map[string][]byte{"logs/0": nil}}))
			if entries, _ := filepath.Glob(spool.Dir(state) + "/*"); c.fails {
				check(os.Rename(entries[0], entries[0]+".deferred"))
			}
			time.AfterFunc(time.Minute, func() { check(os.Remove(spool.Dir(state))) })

			began := time.Now()
			check(err, d.RecoverTask(t.Context(), plugin.TaskHandle{Config: config, State: started.State}))
			if c.stopped {
				check(d.StopTask(t.Context(), config.ID, time.Second, ""))
			}
			_, err = d.WaitTask(t.Context(), config.ID)
			if took := time.Since(began).Truncate(10 * time.Second); took != c.want {
				t.Errorf("%s: the task stopped after %v, want %v", name, took, c.want)
			}
			check(err, d.DestroyTask(t.Context(), config.ID, false))
			if _, err := d.InspectTask(t.Context(), config.ID); !errors.Is(err, plugin.ErrTaskNotFound) {
				t.Errorf("%s: InspectTask after DestroyTask = %v, want ErrTaskNotFound", name, err)
			}
		})
	}
}
