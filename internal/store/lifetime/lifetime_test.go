package lifetime

import (
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/video"
)

const (
	year    = 366 * day
	allData = "record logs output checkpoint project"
)

func TestRetention_KeepsAllOfARunByDefault(t *testing.T) {
	c := newCluster(t, defaultRetention)
	archived := c.addEnded("archived", withOutput, withCheckpoint, withProject)
	onlyProject := c.addEnded("project", withProject)
	empty := c.addEnded("empty")
	c.archiveAll()
	recent := c.addEnded("recent", withOutput, withCheckpoint, withProject)
	c.advance(91 * day)
	c.checkRemaining(empty, "")
	c.advance(year)
	c.checkRemaining(archived, allData)
	c.checkRemaining(recent, allData)
	c.checkRemaining(onlyProject, "record logs project")

	c.lookups = 0
	c.advance(year)
	if c.lookups > 0 {
		t.Errorf("kept runs were looked up %d times, want 0", c.lookups)
	}
}

func TestDelete_LeavesNothing(t *testing.T) {
	c := newCluster(t, defaultRetention)
	array := gang.NewID("array", [5]byte{1})
	gangs := []ganginfo.Status{
		c.addEnded("archived", withOutput, withCheckpoint, withProject),
		c.addEnded("array", asArrayElement(array, 0, 2), withOutput),
		c.addEnded("array", asArrayElement(array, 1, 2)),
	}
	c.archiveAll()
	c.advance(100 * day)
	gangs = append(gangs, c.addEnded("recent", withOutput, withCheckpoint))
	for _, g := range gangs[1:] {
		c.delete(g)
		c.checkRemaining(g, "")
		if err := c.Delete(t.Context(), g.ID, ""); !errors.Is(err, gang.ErrNotFound) {
			t.Errorf("a repeated Delete returned %v, want ErrNotFound", err)
		}
		c.advance(0)
		if _, err := c.archive.Find(t.Context(), array); (err == nil) != (g.ID == array.Element(0)) {
			t.Errorf("after the deletion of %s, Find(array) returned %v, want the array to exist until its last element is deleted", g.ID, err)
		}
	}
	c.delete(gangs[0])
	c.advance(0)
	c.checkRemaining(gangs[0], "")
	c.advance(year)
	c.checkEmptyStore()
}

func TestDelete_RefusesRunningGangAndOtherTenant(t *testing.T) {
	c := newCluster(t, defaultRetention)
	ended := c.addEnded("ended", withOutput)
	running := c.addEnded("running", withOutput, inState(gang.Running))
	if err := c.Delete(t.Context(), ended.ID, "stranger"); !errors.Is(err, gang.ErrNotFound) {
		t.Errorf("Delete by another tenant returned %v, want ErrNotFound", err)
	}
	if err := c.Delete(t.Context(), running.ID, ""); !errors.Is(err, gang.ErrInUse) {
		t.Errorf("Delete of a running gang returned %v, want ErrInUse", err)
	}
	c.advance(day)
	c.checkRemaining(ended, "record logs output")
	c.checkRemaining(running, "record logs output")
}

func TestDelete_KeepsASharedProject(t *testing.T) {
	c := newCluster(t, defaultRetention)
	first := c.addEnded("first", withProject)
	c.advance(10 * day)
	second := c.addEnded("second", withProject)
	c.archiveAll()
	queued := c.addEnded("queued", withProject, inState(gang.Queued))
	c.advance(10 * day)
	for _, g := range []ganginfo.Status{first, second} {
		c.delete(g)
		c.advance(day)
		c.checkRemaining(g, "project")
	}
	queued.State = gang.Cancelled
	c.consul[queued.ID] = queued
	c.delete(queued)
	c.advance(0)
	c.checkRemaining(queued, "")
}

func TestDelete_LeavesARecentUploadValid(t *testing.T) {
	c := newCluster(t, defaultRetention)
	g := c.addEnded("train", withProject)
	c.delete(g)
	c.advance(day)
	c.checkRemaining(g, "project")
	c.advance(2 * day)
	c.checkRemaining(g, "")
}

func TestDelete_KeepsAnInheritedCheckpoint(t *testing.T) {
	c := newCluster(t, defaultRetention)
	source := c.addEnded("source", withOutput, withCheckpoint)
	inheritor := c.addEnded("heir", resuming(source))
	c.archiveAll()
	c.delete(source)
	c.advance(2 * year)
	c.checkRemaining(source, "checkpoint")
	c.checkRemaining(inheritor, "record logs")

	running := c.addEnded("running", resuming(inheritor), inState(gang.Running))
	c.delete(inheritor)
	c.advance(day)
	c.checkRemaining(source, "checkpoint")

	running.Saved = nil // it has saved its own checkpoint
	c.consul[running.ID] = running
	c.advance(time.Hour)
	c.checkRemaining(source, "")
}

func TestDelete_IsFinishedByTheNextLeader(t *testing.T) {
	c := newCluster(t, defaultRetention)
	g := c.addEnded("train", withOutput, withCheckpoint)
	_, err := c.deleteRecord(t.Context(), g.ID, "")
	c.must(err)
	c.failOver(defaultRetention)
	c.advance(0)
	c.checkRemaining(g, "")
}

func TestDelete_RemovesFilesThatArriveLater(t *testing.T) {
	c := newCluster(t, defaultRetention)
	g := c.addEnded("train")
	c.delete(g)
	c.advance(10 * day)
	withOutput(c, &g)
	withCheckpoint(c, &g)
	c.advance(30 * day)
	c.checkRemaining(g, "")
}

func TestDelete_KeepsAGangRestoredFromASnapshot(t *testing.T) {
	c := newCluster(t, defaultRetention)
	g := c.addEnded("train")
	c.delete(g)
	g.State = gang.Running
	withCheckpoint(c, &g)
	c.consul[g.ID] = g
	c.advance(year)
	c.checkRemaining(g, "record checkpoint")
}

func TestRetain_DeletesOnlyCheckpointsThatNoGangNeeds(t *testing.T) {
	c := newCluster(t, defaultRetention)
	alone := c.addEnded("alone", withOutput, withCheckpoint, withRetain(2*day))
	source := c.addEnded("source", withCheckpoint, withRetain(2*day))
	c.addEnded("heir", resuming(source), withRetain(4*day))
	c.archiveAll()
	recent := c.addEnded("recent", withCheckpoint, withRetain(2*day))
	c.advance(day)
	c.checkRemaining(alone, "record logs output checkpoint")
	c.advance(day)
	c.checkRemaining(alone, "record logs output")
	c.checkRemaining(recent, "record logs")
	c.checkRemaining(source, "record logs checkpoint")
	c.advance(2 * day)
	c.checkRemaining(source, "record logs")
}

func TestRetention_EachRuleDeletesItsData(t *testing.T) {
	for name, tc := range map[string]struct {
		retention        Retention
		archived, recent string
	}{
		"runs":                {Retention{Runs: 100 * day, Gangs: 90 * day}, "", ""},
		"gangs":               {Retention{Gangs: 100 * day, AllGangs: true}, "output checkpoint", "record logs output"},
		"gangs and logs":      {Retention{Gangs: 100 * day, AllGangs: true, AllLogs: true}, "logs output checkpoint", "record logs output"},
		"gangs and artifacts": {Retention{Gangs: 100 * day, AllGangs: true, Artifacts: true}, "", "record logs output"},
		"artifacts":           {Retention{Gangs: 100 * day, Artifacts: true}, "", "record logs output"},
		"logs":                {Retention{Logs: 100 * day, AllLogs: true}, "record output checkpoint project", "record output"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, tc.retention)
			archived := c.addEnded("archived", withOutput, withCheckpoint, withProject)
			c.archiveAll()
			recent := c.addEnded("recent", withOutput)
			c.advance(99 * day)
			c.checkRemaining(archived, allData)
			c.advance(2 * day)
			c.checkRemaining(archived, tc.archived)
			c.checkRemaining(recent, tc.recent)
		})
	}
}

func TestDelete_RemovesFilesWithoutRecord(t *testing.T) {
	c := newCluster(t, Retention{Gangs: day, AllGangs: true})
	known := c.addEnded("known", withOutput)
	unknown := c.addEnded("unknown", withOutput, withCheckpoint)
	delete(c.consul, unknown.ID) // an earlier release has expired it
	c.archiveAll()
	c.advance(2 * day)
	for id, tenant := range map[gang.ID]string{known.ID: "stranger", unknown.ID: "acme"} {
		if err := c.Delete(t.Context(), id, tenant); !errors.Is(err, gang.ErrNotFound) {
			t.Errorf("Delete of %s by tenant %s returned %v, want ErrNotFound", id, tenant, err)
		}
	}
	c.delete(known)
	c.must(c.Delete(t.Context(), unknown.ID, ""))
	c.checkRemaining(known, "")
	c.checkRemaining(unknown, "logs")
}

func TestVideos_FilesExpireSeparately(t *testing.T) {
	c := newCluster(t, defaultRetention)
	id := video.NewID("secret", "acme", "key")
	g := c.addEnded("video", func(_ *cluster, g *ganginfo.Status) { g.ID = id.GangID() }, withOutput)
	c.archiveAll()
	if err := c.Delete(t.Context(), g.ID, ""); !errors.As(err, new(*gang.RefusedError)) {
		t.Errorf("Delete of a video's gang returned %v, want a refusal", err)
	}
	c.advance(6 * day)
	c.checkRemaining(g, "record logs output")
	c.advance(2 * day)
	c.checkRemaining(g, "record output")
	c.advance(90 * day)
	c.checkRemaining(g, "output")
}

func TestVideos_LateShardsAreDeleted(t *testing.T) {
	c := newCluster(t, defaultRetention)
	g := c.addEnded("video", func(_ *cluster, g *ganginfo.Status) {
		id := video.NewID("secret", "acme", "key")
		g.ID = id.GangID()
		g.Spec.Video = string(id)
		g.Spec.Checkpoint = new(gang.Checkpoint)
	})
	c.archiveAll()
	c.advance(0)
	withCheckpoint(c, &g)
	c.advance(time.Hour)
	c.checkRemaining(g, "record logs")
}

func TestUpgrade_KeepsTheUploadsOfArchivedGangs(t *testing.T) {
	c := newCluster(t, defaultRetention)
	c.must(c.store.Remove(t.Context(), "index/ended/lifetime.json"))
	oldUpload := func(content string) option {
		return func(c *cluster, g *ganginfo.Status) {
			part := c.write("uploads/"+c.clock.UTC().Format(time.DateOnly)+"/t/", content)
			g.Spec.Overrides = &gang.Overrides{Project: []gang.Artifact{part}}
		}
	}
	kept := c.addEnded("kept", oldUpload("used"))
	expired := c.addEnded("expired", oldUpload("unused"))
	c.archiveAsRelease05(kept)
	delete(c.consul, expired.ID)

	c.failOver(defaultRetention)
	c.advance(5 * day)
	c.must(c.Upgrade(t.Context()))
	c.advance(year)
	c.checkRemaining(kept, "record logs project")
	c.checkRemaining(expired, "logs")
	c.delete(kept)
	c.advance(0)
	c.checkRemaining(kept, "")
}

func TestStoredBytes_SumsSizesByTenant(t *testing.T) {
	const log, output, saved, project = len("log"), len("output"), len("checkpoint"), len("project")
	c := newCluster(t, defaultRetention)
	expect := func(acme, other int) {
		t.Helper()
		want := map[string]int64{"acme": int64(acme), "a/b": int64(other)}
		maps.DeleteFunc(want, func(_ string, bytes int64) bool { return bytes == 0 })
		if got, err := c.StoredBytes(t.Context()); err != nil || !maps.Equal(got, want) {
			t.Errorf("got %v, %v; want %v", got, err, want)
		}
	}
	first := c.addEnded("first", withOutput, withProject)
	second := c.addEnded("second", withCheckpoint, withProject)
	other := c.addEnded("other", func(_ *cluster, g *ganginfo.Status) { g.Tenant = "a/b" })
	expect(2*log+output+saved+project, log)

	c.archiveAll()
	withOutput(c, &other) // the output arrives late, as from a slow node
	c.advance(5 * day)
	expect(2*log+output+saved+project, log+output)

	c.delete(first)
	expect(log+saved+project, log+output)
	c.delete(second)
	c.advance(0)
	expect(0, log+output)
	c.failOver(defaultRetention)
	expect(0, log+output)
}
