package runfile

import (
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/command/internal/slurm"
)

// SlurmJob describes the gang that runs argv, for slurm.Check.
func (o *Options) SlurmJob(argv []string) slurm.Job {
	size, _ := o.shape() // Check has reported the error
	return slurm.Job{
		Argv:      argv,
		Variables: slices.Concat(slices.Collect(maps.Keys(o.env)), slices.Collect(maps.Keys(o.secrets))),
		Files:     slurm.Files{Project: o.Project, WorkDir: *o.texts["work_dir"], InImage: *o.texts["image"] != ""},

		GPUs:            size.gpus,
		HasArray:        o.IsArray(),
		HasDependencies: len(o.dependencies) > 0,
		HasGPUs:         o.gpus != 0,
		HasGPUsPerNode:  o.gpusPerNode != 0,
		HasNodes:        o.nodes != "",
	}
}
