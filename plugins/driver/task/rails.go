package task

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/plugins/driver/lane"
)

// ncclAdapters is the variable that selects NCCL's RDMA adapters.
const ncclAdapters = "NCCL_IB_HCA"

// checkRails validates the rails setting, which has one adapter name for each GPU. A name may be repeated.
func checkRails(rails []string) error {
	for index, name := range rails {
		if name == "" || strings.ContainsAny(name, "=^, \t") {
			return fmt.Errorf(`rails: %q, of GPU %d, is not the name of one RDMA adapter, such as "mlx5_0" or "mlx5_0:1"; ibdev2netdev lists them`, name, index)
		}
	}
	return nil
}

// adaptersOf returns the value of NCCL_IB_HCA for a lane: the adapters next to its GPUs, in rank order and without
// duplicates. The leading "=" selects exact matches, without which mlx5_1 would also match mlx5_10. It returns ""
// unless all adapters are known, and NCCL then chooses them itself.
func adaptersOf(gpus []lane.GPU, rails []string) string {
	var names []string
	for _, g := range gpus {
		if g.Index >= len(rails) {
			return ""
		}
		if !slices.Contains(names, rails[g.Index]) {
			names = append(names, rails[g.Index])
		}
	}
	return "=" + strings.Join(names, ",")
}
