package trace

import (
	"regexp"
	"strconv"
	"strings"
)

const skipPerTask skipReason = "GPUs requested per task or socket; export AllocTRES or AllocGRES to include such jobs"

// gpuPluginID is the number that some Slurm versions record instead of the name "gpu".
const gpuPluginID = "7696487"

var nodeCountTitles = []string{"nnodes", "allocnodes", "reqnodes"}

// gresDetail matches suffixes such as (IDX:0,2).
var gresDetail = regexp.MustCompile(`\([^)]*\)`)

// slurmGPUs counts the GPUs in a list of Slurm's trackable resources (TRES, "cpu=8,gres/gpu:a100=2,gres/gpu=2") or
// generic resources (GRES, "gpu:a100:2"). perJob reports that the list explicitly gives the job's total.
func slurmGPUs(list string) (n float64, perJob bool, err error) {
	for entry := range strings.SplitSeq(gresDetail.ReplaceAllString(strings.ToLower(list), ""), ",") {
		entry := strings.TrimSpace(entry)
		scope := ""
		if strings.HasPrefix(entry, "per_") {
			scope, entry, _ = strings.Cut(entry, ":")
		}
		entry, count, tres := strings.Cut(strings.TrimPrefix(entry, "gres/"), "=")
		parts := strings.Split(entry, ":")
		if parts[0] != "gpu" && parts[0] != gpuPluginID {
			continue
		}
		if scope == "per_task" || scope == "per_socket" {
			return 0, false, skipPerTask
		}
		if !tres {
			count, parts = gresCount(parts)
		}
		gpus, err := strconv.ParseUint(count, 10, 31)
		perJob = scope == "per_job"
		if err != nil || len(parts) == 1 { // an entry without a GPU type is the total of all types
			return float64(gpus), perJob, err
		}
		n += float64(gpus)
	}
	return n, perJob, nil
}

// gresCount splits the count from the parts of NAME[:TYPE][:COUNT]. The count defaults to 1.
func gresCount(parts []string) (count string, rest []string) {
	last := len(parts) - 1
	if last == 0 || last == 1 && strings.Trim(parts[1], "0123456789.-") != "" {
		return "1", parts
	}
	return parts[last], parts[:last]
}

// slurmNodes parses a node count. sacct writes 2048 as 2K, and a range for a job that has not started.
func slurmNodes(text string) (float64, error) {
	text, _, _ = strings.Cut(text, "-")
	if thousands, ok := strings.CutSuffix(text, "K"); ok {
		n, err := Locale{Decimal: decimalPoint}.number(thousands)
		return float64(int(n * 1024)), err
	}
	return Locale{}.number(text)
}

// mayCountPerNode reports whether the GPU column is ReqGRES, which may count GPUs per node. Slurm's other columns are
// always totals.
func (h *header) mayCountPerNode() bool { return h.hasTitle(ColumnGPUs, "reqgres") }
