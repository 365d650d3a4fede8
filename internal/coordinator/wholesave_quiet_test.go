package coordinator

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// runIdle runs the keepers and the core, but not the generated program.
func (c *saveCase) runIdle(d time.Duration) {
	for range d / saveTick {
		c.now = c.now.Add(saveTick)
		c.deliver(msg.Tick{})
		c.followAttempt()
		for _, k := range c.members {
			if c.isAlive(k) {
				c.scan(k)
			}
		}
		c.deliverAll()
	}
}

// runSaves runs a program without a signal handler, and returns the number of the save that wrote each file on its
// disk. Each of the saves is a list of file names, in which "." is a pause of 2 s, and "-NAME" deletes a file.
func runSaves(t *testing.T, gap time.Duration, saves []string) (*saveCase, map[string]int) {
	c := newSaveCase(t, 1, func(c *saveCase) {
		c.saveProgram = saveProgram{Files: [][]string{nil}}
		c.disturbed = false
	})
	c.until(2, "the start", func() bool { return c.state(c.id) == gang.Running })
	onDisk := make(map[string]int)
	for i, files := range saves {
		c.runIdle(gap)
		for file := range strings.FieldsSeq(files) {
			switch {
			case file == ".":
				c.runIdle(2 * time.Second)
			case strings.HasPrefix(file, "-"):
				c.members[0].disk.remove(c.now, file[1:])
				delete(onDisk, file[1:])
			default:
				c.members[0].disk.touch(c.now, file, false).save = i + 1
				onDisk[file] = i + 1
			}
			c.scan(c.members[0])
		}
	}
	return c, onDisk
}

// newestFiles returns the number of the save that wrote each file in the newest checkpoint.
func (c *saveCase) newestFiles(t *testing.T) map[string]int {
	g := c.core.gangs.Get(c.id)
	if g.NewestCheckpoint() == nil {
		t.Fatalf("no checkpoint: %s", g.CheckpointError())
	}
	saved := make(map[string]int)
	for _, f := range c.uploads[saveUpload{1, g.NewestCheckpoint().Step, 0}].Files {
		saved[f.Path] = int(f.Bytes)
	}
	return saved
}

func TestStalledSave_IsNotMistakenForAShorterOne(t *testing.T) {
	for name, c := range map[string]struct {
		stalled string
		stops   bool
	}{
		"the stalled save has a new file too":    {"best model", false},
		"the stalled save began with a deletion": {"-model -optimizer model", true},
	} {
		t.Run(name, func(t *testing.T) {
			w, _ := runSaves(t, 30*time.Second, []string{"model . optimizer", "model . optimizer", c.stalled})
			if c.stops {
				stop := scheduler.Stop{ID: w.id, Attempt: 1, Cause: scheduler.Spot, By: w.now.Add(time.Minute)}
				w.transition(func() { w.core.checkpoints.SaveAndStop(w.core.gangs.Get(w.id), stop) })
			}
			w.runIdle(70 * time.Second)
			if saved := w.newestFiles(t); !maps.Equal(saved, map[string]int{"model": 2, "optimizer": 2}) {
				t.Errorf("the checkpoint has %v", saved)
			}
		})
	}
}

// A program without a handler saves twice, writes nothing for 12 s, and is preempted. The checkpoint must be
// what is on its disk, and the preemptor must not wait for another save.
func TestPreemption_KeepsAQuietDirectory(t *testing.T) {
	for name, saves := range map[string][]string{
		"another name":                {"model red", "model blue"},
		"not saved again":             {"model notes", "model"},
		"deleted":                     {"notes model", "model -notes"},
		"another name, sooner":        {"model . red", "model blue"},
		"another name, after a pause": {"model . red", "model . blue"},
	} {
		for _, gap := range []time.Duration{3 * time.Second, 20 * time.Second} {
			t.Run(fmt.Sprint(name, " after ", gap), func(t *testing.T) {
				c, onDisk := runSaves(t, gap, saves)
				g := c.core.gangs.Get(c.id)
				c.runIdle(12 * time.Second)

				stop := scheduler.Stop{ID: c.id, Attempt: 1, Cause: scheduler.Spot, By: c.now.Add(time.Minute)}
				c.transition(func() { c.core.checkpoints.SaveAndStop(g, stop) })
				for waited := time.Duration(0); g.State() == gang.Running; waited += saveTick {
					if waited > 3*time.Second {
						t.Fatal("the preemptor still waits")
					}
					c.runIdle(saveTick)
				}
				if saved := c.newestFiles(t); !maps.Equal(saved, onDisk) {
					t.Errorf("the checkpoint has %v, and the disk %v", saved, onDisk)
				}
			})
		}
	}
}
