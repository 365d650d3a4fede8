// Package handle holds the rules by which a Nomad job represents a gang. Such a job has one task, the handle, which
// runs nothing and reports the gang's state. The package is pure; handle/service does the I/O.
package handle

import (
	"errors"
	"reflect"
	"slices"
	"strconv"
)

// ErrNotFound means that Nomad has confirmed that a job or an allocation does not exist.
var ErrNotFound = errors.New("not found in Nomad")

// Job is one version of a Nomad job.
type Job struct {
	Namespace, ID, Name, ParentID, Region, Type string
	// CreateIndex and Index are Nomad's Raft indexes. CreateIndex changes when the job is purged and registered
	// again. Index changes with every version.
	CreateIndex, Index uint64
	// Submitted is when this version was registered, in Unix milliseconds.
	Submitted int64
	// Stopped is set by `nomad job stop`, and by scaling to zero.
	Stopped bool
	Payload []byte
	Tasks   []Task
}

// Task is a task of a job.
type Task struct {
	Group, Name       string
	Count             int
	CPUMHz, MemoryMiB int
	// Blocks names the other settings of the task or its group that would act on the task's process, such as
	// "artifact". Job.Check refuses them.
	Blocks []string
	Definition
}

// Definition is the part of a task that determines its gang.
type Definition struct {
	Driver string
	// Config holds numbers as json.Number.
	Config map[string]any
	// Meta is the merged meta of the job, the group and the task.
	Meta map[string]string
}

// Allocation is a placement of a job's version.
type Allocation struct {
	ID, NodeID, NodeName string
	// Stopping is set once Nomad no longer wants the allocation to run.
	Stopping bool
	Job      Job
}

// Summary is a job's entry in Nomad's list.
type Summary struct {
	Index uint64
	// Dead means that the job has no allocation, and Nomad plans none.
	Dead bool
}

// Labels that tie a gang to its job. They are trusted only on a gang that has the namespace's Submitter.
const (
	LabelJob   = "nomad/job"
	LabelIndex = "nomad/index"
)

// Submitter returns the submitter of a namespace's gangs.
func Submitter(namespace string) string { return "nomad-job:" + namespace }

// Gang holds the fields of a job's gang that the rules need.
type Gang struct {
	Job string
	// Index is the index of the job version for which the gang was submitted.
	Index uint64
	// Ended is when the gang ended, in Unix milliseconds. It is 0 while the gang is active.
	Ended int64
}

// GangOf parses a gang's labels. It returns false if they name no job.
func GangOf(labels map[string]string) (Gang, bool) {
	index, err := strconv.ParseUint(labels[LabelIndex], 10, 64)
	return Gang{Job: labels[LabelJob], Index: index}, err == nil && labels[LabelJob] != ""
}

// Withdrawn returns the reason why the job version with the given index no longer requests its gang, or "" if it
// still does. versions are the versions that Nomad retains, in any order; a purged job has none. A change that does
// not affect the gang's definition, such as a new job priority, does not withdraw the gang.
func Withdrawn(index uint64, versions []Job) string {
	if len(versions) == 0 || versions[0].CreateIndex > index {
		return "purged"
	}
	laterVersions := slices.DeleteFunc(slices.Clone(versions), func(v Job) bool { return v.Index < index })
	if slices.ContainsFunc(laterVersions, func(v Job) bool { return v.Stopped }) {
		return "stopped"
	}
	same := func(a, b Task) bool { return reflect.DeepEqual(a.Definition, b.Definition) }
	if slices.ContainsFunc(laterVersions, func(v Job) bool { return !slices.EqualFunc(v.Tasks, laterVersions[0].Tasks, same) }) {
		return "changed"
	}
	return ""
}

// Satisfies reports whether g, the job's newest gang, is the gang that a job version requests. If so, no new gang is
// needed. A version that was registered after g had ended requests a new run.
func (g Gang) Satisfies(version Job, versions []Job) bool {
	if g.Index >= version.Index {
		return true
	}
	return Withdrawn(g.Index, versions) == "" && (g.Ended == 0 || g.Ended > version.Submitted)
}
