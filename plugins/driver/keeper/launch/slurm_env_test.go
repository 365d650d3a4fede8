package launch

import (
	"maps"
	"strconv"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestSlurmArrayEnv_DescribesTheWholeArray(t *testing.T) {
	jobIDs := make(map[string]bool)
	for _, c := range []struct {
		indexes        string
		size           int
		min, max, step string
	}{
		{"1-3%2", 3, "1", "3", "1"},
		{"1-8:2", 4, "1", "7", "2"},
		{"9,3,5", 3, "3", "9", "1"},
		{"3", 1, "3", "3", "1"},
	} {
		element := &gang.ArrayElement{ID: gang.ID("sweep-k3v9qd2" + c.max), Index: 3, Size: c.size}
		got := slurmArrayEnv(gang.PipelineRun{Array: element, ArrayIndexes: c.indexes})
		jobID := got["SLURM_ARRAY_JOB_ID"]
		if _, err := strconv.ParseUint(jobID, 10, 31); err != nil {
			t.Errorf("%s: the job ID is not a small integer: %v", c.indexes, err)
		}
		jobIDs[jobID] = true
		want := map[string]string{
			"SLURM_ARRAY_JOB_ID": jobID, "SLURM_ARRAY_TASK_ID": "3", "SLURM_ARRAY_TASK_COUNT": strconv.Itoa(c.size),
			"SLURM_ARRAY_TASK_MIN": c.min, "SLURM_ARRAY_TASK_MAX": c.max, "SLURM_ARRAY_TASK_STEP": c.step,
		}
		if !maps.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", c.indexes, got, want)
		}
	}
	if len(jobIDs) != 3 {
		t.Errorf("three arrays have the job IDs %v", jobIDs)
	}
	if got := slurmArrayEnv(gang.PipelineRun{}); len(got) > 0 {
		t.Errorf("a gang outside an array gets %v", got)
	}
}
