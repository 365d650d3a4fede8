package coordinator

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// strayJobs purges the Nomad jobs of lanes that have no record.
type strayJobs struct {
	*env

	jobs map[gang.LaneID]stray
}

// stray is a job of a lane that gangd does not have, until it is purged.
type stray struct {
	job string
	// again is when to call for that again; zero while a call is under way.
	again time.Time
}

func (j *strayJobs) purge(job LaneJob) {
	j.note("purging jobs of an unknown lane", "job", job.Job, "lane", job.Lane)
	j.jobs[job.Lane] = stray{job: job.Job}
	j.act(PurgeLane{Lane: job.Lane, Job: job.Job})
}

// purged: Nomad tells no more of a job that has ended, so that one which could not be
// purged would stay there until the next list.
func (j *strayJobs) purged(in LanePurged) {
	s, is := j.jobs[in.Lane]
	if !is || in.Err == nil {
		delete(j.jobs, in.Lane)
		return
	}
	j.jobs[in.Lane] = stray{s.job, j.now.Add(purgeAgain)}
}

// retry tries again what failed.
func (j *strayJobs) retry() {
	for _, id := range sortedIDs(j.jobs) {
		if s := j.jobs[id]; !s.again.IsZero() && !j.now.Before(s.again) {
			j.purge(LaneJob{Job: s.job, Lane: id})
		}
	}
}
