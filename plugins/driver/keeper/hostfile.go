package keeper

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

const (
	envHostfile = "GANGD_HOSTFILE"
	// hostfileName is in NOMAD_TASK_DIR.
	hostfileName = ".gangd-hostfile"
	// openMPIHostLine is also the syntax of DeepSpeed and Horovod.
	openMPIHostLine = "%s slots=%d\n"
)

// hosts names a run's members in order. MPI would take members with one address for one node, so
// in a gang that can use MPI, all but the first of them get a loopback address of their own.
func (r *ranks) hosts(run *linkpb.Run) []string {
	var hosts []string
	taken, distinct := make(map[string]bool), r.allowsMPI(run)
	for rank := 0; rank < len(run.GetPeers()); rank += r.cfg.Ranks() {
		host, member := run.GetPeers()[rank], len(hosts)
		if taken[host] && distinct {
			host = netip.AddrFrom4([4]byte{127, 1, byte(member >> 8), byte(member)}).String()
		}
		hosts, taken[host] = append(hosts, host), true
	}
	return hosts
}

// hostLines formats each host with the number of its GPUs.
func (r *ranks) hostLines(format string, hosts []string) string {
	var lines strings.Builder
	for _, host := range hosts {
		fmt.Fprintf(&lines, format, host, len(r.cfg.GPUs))
	}
	return lines.String()
}

func (r *ranks) writeHostfile(run *linkpb.Run) error {
	if err := r.writeLocal(hostfileName, r.hostLines(openMPIHostLine, r.hosts(run))); err != nil {
		return fmt.Errorf("write %s: %w", envHostfile, err)
	}
	return nil
}

func (r *ranks) localPath(name string) string { return filepath.Join(r.cfg.TaskDir, "local", name) }
