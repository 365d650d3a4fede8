package machine

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// worldMismatch returns why an order does not fit a lane's ranks, or "". The order's rank numbers count GPUs and not
// processes, as everywhere in the leader.
func worldMismatch(r *linkpb.Run, ranks, gpusPerRank int) string {
	first := int(r.GetFirstRank())
	world := int(r.GetWorld())
	gpus := ranks * gpusPerRank
	switch {
	case first+gpus > world:
		return fmt.Sprintf("GPUs %d to %d are out of range for a gang of %d", first, first+gpus-1, world)
	case len(r.GetPeers()) != world:
		return fmt.Sprintf("the command lists %d hosts for a gang of %d GPUs", len(r.GetPeers()), world)
	case first%gpusPerRank != 0 || world%gpusPerRank != 0:
		return fmt.Sprintf("GPUs %d to %d of a gang of %d do not align with ranks of %d GPUs", first, first+gpus-1, world, gpusPerRank)
	}
	return ""
}

// toProcessRanks converts an order whose rank numbers count GPUs into one whose rank numbers count processes, as the
// ranks and the reports do. All members of a gang have the same number of GPUs, so all lanes agree.
func toProcessRanks(r *linkpb.Run, gpusPerRank int) *linkpb.Run {
	if gpusPerRank == 1 {
		return r
	}
	converted := proto.CloneOf(r)
	converted.FirstRank = r.GetFirstRank() / uint32(gpusPerRank)
	converted.World = r.GetWorld() / uint32(gpusPerRank)
	converted.Peers = nil
	for gpu := 0; gpu < len(r.GetPeers()); gpu += gpusPerRank {
		converted.Peers = append(converted.Peers, r.GetPeers()[gpu])
	}
	return converted
}

func describeRanks(first uint32, ranks int) string {
	if ranks == 1 {
		return fmt.Sprintf("rank %d", first)
	}
	return fmt.Sprintf("ranks %d-%d", first, int(first)+ranks-1)
}
