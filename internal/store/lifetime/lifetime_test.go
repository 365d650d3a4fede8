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
	year       = 366 * day
	everything = "record logs output checkpoint project"
)

func TestRetention_KeepsAllOfARunByDefault(t *testing.T) {
	c := newCluster(t, defaults)
	archived := c.end("archived", withOutput, withCheckpoint, withProject)
	onlyProject := c.end("project", withProject)
	empty := c.end("empty")
	c.archiveAll()
	recent := c.end("recent", withOutput, withCheckpoint, withProject)
	c.advance(91 * day)
	c.expect(empty, "")
	c.advance(year)
	c.expect(archived, everything)
	c.expect(recent, everything)
	c.expect(onlyProject, "record logs project")

	c.lookups = 0
	c.advance(year)
	if c.lookups > 0 {
		t.Errorf("kept runs are still looked at, %d times", c.lookups)
	}
}

func TestDelete_LeavesNothing(t *testing.T) {
	c := newCluster(t, defaults)
	array := gang.NewID("array", [5]byte{1})
	gangs := []ganginfo.Status{
		c.end("archived", withOutput, withCheckpoint, withProject),
		c.end("array", element(array, 0, 2), withOutput),
		c.end("array", element(array, 1, 2)),
	}
	c.archiveAll()
	c.advance(100 * day)
	gangs = append(gangs, c.end("recent", withOutput, withCheckpoint))
	for _, g := range gangs[1:] {
		c.delete(g)
		c.expect(g, "")
		if err := c.Delete(t.Context(), g.ID, ""); !errors.Is(err, gang.ErrNotFound) {
			t.Errorf("a repeated deletion gets %v", err)
		}
		c.advance(0)
		if _, err := c.archive.Find(t.Context(), array); (err == nil) != (g.ID == array.Element(0)) {
			t.Errorf("after the deletion of %s, reading the array gives %v", g.ID, err)
		}
	}
	c.delete(gangs[0])
	c.advance(0)
	c.expect(gangs[0], "")
	c.advance(year)
	c.expectEmptyStore()
}

func TestDelete_Refusals(t *testing.T) {
	c := newCluster(t, defaults)
	ended := c.end("ended", withOutput)
	running := c.end("running", withOutput, inState(gang.Running))
	if err := c.Delete(t.Context(), ended.ID, "stranger"); !errors.Is(err, gang.ErrNotFound) {
		t.Errorf("another tenant gets %v", err)
	}
	if err := c.Delete(t.Context(), running.ID, ""); !errors.Is(err, gang.ErrInUse) {
		t.Errorf("a running gang gives %v", err)
	}
	c.advance(day)
	c.expect(ended, "record logs output")
	c.expect(running, "record logs output")
}

func TestDelete_KeepsASharedProject(t *testing.T) {
	c := newCluster(t, defaults)
	first := c.end("first", withProject)
	c.advance(10 * day)
	second := c.end("second", withProject)
	c.archiveAll()
	queued := c.end("queued", withProject, inState(gang.Queued))
	c.advance(10 * day)
	for _, g := range []ganginfo.Status{first, second} {
		c.delete(g)
		c.advance(day)
		c.expect(g, "project")
	}
	queued.State = gang.Cancelled
	c.consul[queued.ID] = queued
	c.delete(queued)
	c.advance(0)
	c.expect(queued, "")
}

func TestDelete_LeavesARecentUploadValid(t *testing.T) {
	c := newCluster(t, defaults)
	g := c.end("train", withProject)
	c.delete(g)
	c.advance(day)
	c.expect(g, "project")
	c.advance(2 * day)
	c.expect(g, "")
}

func TestDelete_KeepsAnInheritedCheckpoint(t *testing.T) {
	c := newCluster(t, defaults)
	source := c.end("source", withOutput, withCheckpoint)
	inheritor := c.end("heir", resuming(source))
	c.archiveAll()
	c.delete(source)
	c.advance(2 * year)
	c.expect(source, "checkpoint")
	c.expect(inheritor, "record logs")

	running := c.end("running", resuming(inheritor), inState(gang.Running))
	c.delete(inheritor)
	c.advance(day)
	c.expect(source, "checkpoint")

	running.Saved = nil // it has saved its own checkpoint
	c.consul[running.ID] = running
	c.advance(time.Hour)
	c.expect(source, "")
}

func TestDelete_IsFinishedByTheNextLeader(t *testing.T) {
	c := newCluster(t, defaults)
	g := c.end("train", withOutput, withCheckpoint)
	_, err := c.deleteRecord(t.Context(), g.ID, "")
	c.must(err)
	c.failOver(defaults)
	c.advance(0)
	c.expect(g, "")
}

func TestDelete_RemovesFilesThatArriveLater(t *testing.T) {
	c := newCluster(t, defaults)
	g := c.end("train")
	c.delete(g)
	c.advance(10 * day)
	withOutput(c, &g)
	withCheckpoint(c, &g)
	c.advance(30 * day)
	c.expect(g, "")
}

func TestDelete_KeepsAGangRestoredFromASnapshot(t *testing.T) {
	c := newCluster(t, defaults)
	g := c.end("train")
	c.delete(g)
	g.State = gang.Running
	withCheckpoint(c, &g)
	c.consul[g.ID] = g
	c.advance(year)
	c.expect(g, "record checkpoint")
}

func TestRetain_DeletesOnlyCheckpointsThatNoGangNeeds(t *testing.T) {
	c := newCluster(t, defaults)
	alone := c.end("alone", withOutput, withCheckpoint, withRetain(2*day))
	source := c.end("source", withCheckpoint, withRetain(2*day))
	c.end("heir", resuming(source), withRetain(4*day))
	c.archiveAll()
	recent := c.end("recent", withCheckpoint, withRetain(2*day))
	c.advance(day)
	c.expect(alone, "record logs output checkpoint")
	c.advance(day)
	c.expect(alone, "record logs output")
	c.expect(recent, "record logs")
	c.expect(source, "record logs checkpoint")
	c.advance(2 * day)
	c.expect(source, "record logs")
}

func TestRetention(t *testing.T) {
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
			archived := c.end("archived", withOutput, withCheckpoint, withProject)
			c.archiveAll()
			recent := c.end("recent", withOutput)
			c.advance(99 * day)
			c.expect(archived, everything)
			c.advance(2 * day)
			c.expect(archived, tc.archived)
			c.expect(recent, tc.recent)
		})
	}
}

func TestFilesWithoutARecordCanBeDeleted(t *testing.T) {
	c := newCluster(t, Retention{Gangs: day, AllGangs: true})
	known := c.end("known", withOutput)
	unknown := c.end("unknown", withOutput, withCheckpoint)
	delete(c.consul, unknown.ID) // an earlier release has expired it
	c.archiveAll()
	c.advance(2 * day)
	for id, tenant := range map[gang.ID]string{known.ID: "stranger", unknown.ID: "acme"} {
		if err := c.Delete(t.Context(), id, tenant); !errors.Is(err, gang.ErrNotFound) {
			t.Errorf("deleting %s as %s: %v", id, tenant, err)
		}
	}
	c.delete(known)
	c.must(c.Delete(t.Context(), unknown.ID, ""))
	c.expect(known, "")
	c.expect(unknown, "logs")
}

func TestVideosKeepTheirOwnExpiry(t *testing.T) {
	c := newCluster(t, defaults)
	id := video.NewID("secret", "acme", "key")
	g := c.end("video", func(_ *cluster, g *ganginfo.Status) { g.ID = id.GangID() }, withOutput)
	c.archiveAll()
	if err := c.Delete(t.Context(), g.ID, ""); !errors.As(err, new(*gang.RefusedError)) {
		t.Errorf("deleting its gang: %v", err)
	}
	c.advance(6 * day)
	c.expect(g, "record logs output")
	c.advance(2 * day)
	c.expect(g, "record output")
	c.advance(90 * day)
	c.expect(g, "output")
}

func TestVideos_LateShardsAreDeleted(t *testing.T) {
	c := newCluster(t, defaults)
	g := c.end("video", func(_ *cluster, g *ganginfo.Status) {
		id := video.NewID("secret", "acme", "key")
		g.ID = id.GangID()
		g.Spec.Video = string(id)
		g.Spec.Checkpoint = new(gang.Checkpoint)
	})
	c.archiveAll()
	c.advance(0)
	withCheckpoint(c, &g)
	c.advance(time.Hour)
	c.expect(g, "record logs")
}

func TestUpgrade_KeepsTheUploadsOfArchivedGangs(t *testing.T) {
	c := newCluster(t, defaults)
	c.must(c.store.Remove(t.Context(), "index/ended/lifetime.json"))
	oldUpload := func(content string) option {
		return func(c *cluster, g *ganginfo.Status) {
			part := c.write("uploads/"+c.clock.UTC().Format(time.DateOnly)+"/t/", content)
			g.Spec.Overrides = &gang.Overrides{Project: []gang.Artifact{part}}
		}
	}
	kept := c.end("kept", oldUpload("used"))
	expired := c.end("expired", oldUpload("unused"))
	c.archiveAsRelease05(kept)
	delete(c.consul, expired.ID)

	c.failOver(defaults)
	c.advance(5 * day)
	c.must(c.Upgrade(t.Context()))
	c.advance(year)
	c.expect(kept, "record logs project")
	c.expect(expired, "logs")
	c.delete(kept)
	c.advance(0)
	c.expect(kept, "")
}

func TestStoredBytes(t *testing.T) {
	const log, output, saved, project = len("log"), len("output"), len("checkpoint"), len("project")
	c := newCluster(t, defaults)
	expect := func(acme, other int) {
		t.Helper()
		want := map[string]int64{"acme": int64(acme), "a/b": int64(other)}
		maps.DeleteFunc(want, func(_ string, bytes int64) bool { return bytes == 0 })
		if got, err := c.StoredBytes(t.Context()); err != nil || !maps.Equal(got, want) {
			t.Errorf("got %v, %v; want %v", got, err, want)
		}
	}
	first := c.end("first", withOutput, withProject)
	second := c.end("second", withCheckpoint, withProject)
	other := c.end("other", func(_ *cluster, g *ganginfo.Status) { g.Tenant = "a/b" })
	expect(2*log+output+saved+project, log)

	c.archiveAll()
	withOutput(c, &other) // its node was slow
	c.advance(5 * day)
	expect(2*log+output+saved+project, log+output)

	c.delete(first)
	expect(log+saved+project, log+output)
	c.delete(second)
	c.advance(0)
	expect(0, log+output)
	c.failOver(defaults)
	expect(0, log+output)
}
