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

func TestUploadGuard_StopsAfterTheUploads(t *testing.T) {
	for name, c := range map[string]struct {
		laneCloses, uploadEnds, want time.Duration
		fails, hold                  bool
	}{
		"idle node":               {},
		"a lane leaves a log":     {laneCloses: 20 * time.Second, uploadEnds: 3 * time.Minute, want: 3 * time.Minute},
		"the upload hangs":        {laneCloses: time.Second, uploadEnds: 100 * time.Hour, want: 72 * time.Hour},
		"the upload fails":        {laneCloses: time.Second, uploadEnds: time.Hour, want: time.Hour, fails: true},
		"a hold ends by itself":   {laneCloses: time.Second, uploadEnds: time.Hour, want: time.Hour, fails: true, hold: true},
		"a lane continues to run": {laneCloses: time.Hour, uploadEnds: time.Hour, want: time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			check := func(errs ...error) {
				if err := errors.Join(errs...); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			}
			config := soundTask(t, "await_uploads = true")
			started, err := New("", hclog.NewNullLogger()).StartTask(t.Context(), config)
			d, state, alloc := New("", hclog.NewNullLogger()), t.TempDir(), allocdir.Dir(filepath.Join(t.TempDir(), "alloc"))
			d.config.StateDir = state
			if c.laneCloses > 0 {
				closing := &task{id: "lane", forget: func() {}}
				d.tasks[closing.id] = closing
				time.AfterFunc(c.laneCloses, func() {
					check(spool.KeepLog(alloc, lane.DirOf(state, closing.id), spool.Log{}))
					if entries, _ := filepath.Glob(spool.Dir(state) + "/*"); c.fails {
						check(os.Rename(entries[0], entries[0]+".deferred"))
					}
					d.remove(closing)
				})
				time.AfterFunc(c.uploadEnds, func() { check(os.Remove(spool.Dir(state))) })
			}

			began := time.Now()
			if c.hold {
				config.JobID = "gangd-hold.node"
			}
			check(err, d.RecoverTask(t.Context(), plugin.TaskHandle{Config: config, State: started.State}))
			if c.hold {
				_, err = d.WaitTask(t.Context(), config.ID)
			} else {
				err = d.StopTask(t.Context(), config.ID, time.Second, "")
			}
			if took := time.Since(began).Truncate(10 * time.Second); took != c.want {
				t.Errorf("%s: it stopped after %v, want %v", name, took, c.want)
			}
			check(err, d.DestroyTask(t.Context(), config.ID, false))
			if _, err := d.InspectTask(t.Context(), config.ID); !errors.Is(err, plugin.ErrTaskNotFound) {
				t.Errorf("%s: after its destruction: %v", name, err)
			}
		})
	}
}
