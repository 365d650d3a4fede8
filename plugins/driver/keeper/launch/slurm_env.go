package launch

import (
	"hash/crc32"
	"math"
	"strconv"

	"github.com/gangd/gangd/internal/gang"
)

// slurmArrayEnv returns the variables that Slurm gives an element of a job array, or nil outside an array. Without
// them, every element of a sweep that was written for Slurm would train the same setting.
//
// Slurm's other variables must stay unset, because frameworks detect Slurm by them: Lightning by SLURM_NTASKS, and JAX
// and Open MPI by SLURM_JOB_ID, among others. No such test uses the array's variables.
func slurmArrayEnv(p gang.PipelineRun) map[string]string {
	if p.Array == nil {
		return nil
	}
	// Programs parse the job ID as an integer, or use it as a seed.
	jobID := crc32.ChecksumIEEE([]byte(p.Array.ID)) & math.MaxInt32
	env := map[string]string{
		"SLURM_ARRAY_JOB_ID":     strconv.Itoa(int(jobID)),
		"SLURM_ARRAY_TASK_ID":    strconv.Itoa(p.Array.Index),
		"SLURM_ARRAY_TASK_COUNT": strconv.Itoa(p.Array.Size),
	}
	if indexes, _, err := gang.ParseArray(p.ArrayIndexes); err == nil {
		env["SLURM_ARRAY_TASK_MIN"] = strconv.Itoa(indexes[0])
		env["SLURM_ARRAY_TASK_MAX"] = strconv.Itoa(indexes[len(indexes)-1])
		env["SLURM_ARRAY_TASK_STEP"] = strconv.Itoa(arrayStep(indexes))
	}
	return env
}

// arrayStep returns the distance between sorted indexes, or 1 if they are not evenly spaced.
func arrayStep(indexes []int) int {
	if len(indexes) < 2 {
		return 1
	}
	step := indexes[1] - indexes[0]
	for i, index := range indexes {
		if index != indexes[0]+i*step {
			return 1
		}
	}
	return step
}
