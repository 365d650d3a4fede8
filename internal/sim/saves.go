package sim

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// checkpoint tracks the location of the saves of a gang with a checkpoint_size. A save counts once it is on the
// nodes' disks, and is uploaded afterwards. A newer save replaces an upload in progress. A gang without a
// checkpoint_size leaves this at its zero value, and its saves are available everywhere immediately.
type checkpoint struct {
	// home lists the nodes that have the newest save on disk, indexed by member.
	home []string
	// uploading is the upload of the newest save, or nil if none is in progress.
	uploading *upload
	// durable is the progress that the blob store has.
	durable time.Duration
}

// upload is a save that is being uploaded to the blob store.
type upload struct {
	progress time.Duration
	gpus     int
}

// hasCheckpointSize reports whether the gang's saves take time to write and to upload.
func (j *job) hasCheckpointSize() bool { return j.Upload > 0 }

// uploadState returns the gang's upload state, which determines where it can start.
func (j *job) uploadState() scheduler.Upload {
	c := &j.checkpoint
	if c.uploading == nil {
		return scheduler.UploadDone
	}
	layout := gang.CheckpointLayout(j.Spec.Checkpoint.Layout)
	if (layout == gang.LayoutShared || layout == gang.LayoutMerged) && len(slices.Compact(slices.Clone(c.home))) > 1 {
		return scheduler.UploadAwaited
	}
	return scheduler.UploadAtHome
}

// downloadTime returns the time that the members of a placement take to fetch the files that they lack.
func (j *job) downloadTime(p gang.Placement) time.Duration {
	if j.progress == 0 {
		return 0
	}
	home := j.checkpoint.home
	if len(home) != len(p) {
		return j.Upload
	}
	downloading := 0
	for i, m := range p {
		if m.Node != home[i] {
			downloading++
		}
	}
	return j.Upload / time.Duration(len(p)) * time.Duration(downloading)
}

// canRestore reports whether the gang's checkpoint is available on a placement.
func (j *job) canRestore(p gang.Placement) bool {
	state := j.uploadState()
	return state == scheduler.UploadDone || state == scheduler.UploadAtHome && slices.Equal(j.checkpoint.home, nodesOf(p))
}

func nodesOf(p gang.Placement) []string {
	nodes := make([]string, len(p))
	for i, m := range p {
		nodes[i] = m.Node
	}
	return nodes
}

// pauseToSave pauses an attempt for a periodic save.
func (w *world) pauseToSave(a *attempt) {
	a.updateProgress(w.now)
	a.paused = true
	w.timers.scheduleAttempt(a, w.now+a.job.Spec.Checkpoint.Cost, func() {
		if a.stopOrder != nil { // the attempt was ordered to stop during the save
			w.saveAndStop(a)
			return
		}
		w.save(a)
		a.paused = false
		w.scheduleNext(a)
	})
}

// save completes a save on the nodes' disks, and begins its upload.
func (w *world) save(a *attempt) {
	j := a.job
	a.updateProgress(w.now)
	a.savedRunTime = a.runTime
	a.savedProgress = a.progress
	w.queueEvents(scheduler.Saved{ID: j.ID, Attempt: a.number, Done: a.progress, Upload: j.Upload})
	if !j.hasCheckpointSize() {
		return
	}
	u := &upload{progress: a.progress, gpus: a.gpus}
	j.checkpoint.home = nodesOf(a.members)
	j.checkpoint.uploading = u
	w.uploading[j] = true
	w.timers.schedule(w.now+j.Upload, 0, func() { w.completeUpload(j, u) })
}

// completeUpload makes a save durable, unless it was replaced or lost.
func (w *world) completeUpload(j *job, u *upload) {
	if j.checkpoint.uploading != u {
		return
	}
	j.checkpoint.durable = u.progress
	w.endUpload(j)
	if a := j.attempt; a != nil && a.awaitsUpload {
		w.requeue(a)
	}
}

func (w *world) endUpload(j *job) {
	j.checkpoint.uploading = nil
	delete(w.uploading, j)
	if j.stage == waiting {
		w.queueEvents(scheduler.CheckpointSet{ID: j.ID, Home: j.checkpoint.home, Done: j.progress})
	}
}

// loseUploads handles the loss of a node. Each gang whose upload needs that node falls back to its durable checkpoint.
func (w *world) loseUploads(n *node) {
	for _, j := range slices.SortedFunc(maps.Keys(w.uploading), bySeq) {
		if j.stage != finished && slices.Contains(j.checkpoint.home, n.spec.ID) {
			w.fallBack(j)
		}
	}
}

func bySeq(a, b *job) int { return cmp.Compare(a.seq, b.seq) }

// fallBack discards a gang's progress since its durable checkpoint.
func (w *world) fallBack(j *job) {
	c := &j.checkpoint
	if a := j.attempt; a != nil {
		a.savedRunTime = max(0, a.savedRunTime-scaled(a.savedProgress-c.durable, 1/a.rate))
		a.savedProgress = c.durable
	}
	if j.progress > c.durable { // earlier attempts counted the lost progress as useful
		lost := min(j.usefulGPUSeconds, float64(c.uploading.gpus)*(j.progress-c.durable).Seconds())
		w.account.useful -= lost
		w.account.lost += lost
		j.usefulGPUSeconds -= lost
		j.lostGPUSeconds += lost
		j.progress = c.durable
	}
	c.home = nil
	w.endUpload(j)
}
