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

// idle runs the keepers and the core, but not the generated program.
func (c *saveCase) idle(d time.Duration) {
	for range d / saveTick {
		c.now = c.now.Add(saveTick)
		c.deliver(msg.Tick{})
		c.followAttempt()
		for _, k := range c.members {
			if c.alive(k) {
				c.scan(k)
			}
		}
		c.deliverAll()
	}
}

// A program without a handler saves twice, writes nothing for 12 s, and is preempted. The checkpoint must be
// what is on its disk, and the preemptor must not wait for another save.
func TestPreemption_KeepsAQuietDirectory(t *testing.T) {
	for name, saves := range map[string][]string{
		"another name":    {"model red", "model blue"},
		"not saved again": {"model notes", "model"},
	} {
		for _, gap := range []time.Duration{3 * time.Second, 20 * time.Second} {
			t.Run(fmt.Sprint(name, " after ", gap), func(t *testing.T) {
				c := newSaveCase(t, 1, func(c *saveCase) {
					c.saveProgram = saveProgram{Files: [][]string{nil}}
					c.disturbed = false
				})
				g := c.core.gangs.Get(c.id)
				c.until(2, "the start", func() bool { return g.State() == gang.Running })
				onDisk := make(map[string]int)
				for i, files := range saves {
					c.idle(gap)
					for file := range strings.FieldsSeq(files) {
						c.members[0].disk.touch(c.now, file, false).save = i + 1
						onDisk[file] = i + 1
					}
				}
				c.idle(12 * time.Second)

				stop := scheduler.Stop{ID: c.id, Attempt: 1, Cause: scheduler.Spot, By: c.now.Add(time.Minute)}
				c.transition(func() { c.core.checkpoints.SaveAndStop(g, stop) })
				for waited := time.Duration(0); g.State() == gang.Running; waited += saveTick {
					if waited > 3*time.Second {
						t.Fatal("the preemptor still waits")
					}
					c.idle(saveTick)
				}
				if g.Newest() == nil {
					t.Fatalf("no checkpoint: %s", g.CheckpointError())
				}
				saved := make(map[string]int)
				for _, f := range c.uploads[saveUpload{1, g.Newest().Step, 0}].Files {
					saved[f.Path] = int(f.Bytes)
				}
				if !maps.Equal(saved, onDisk) {
					t.Errorf("the checkpoint has %v, and the disk %v", saved, onDisk)
				}
			})
		}
	}
}
