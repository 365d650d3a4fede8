package hooks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/rsh"
)

const (
	// rshDir and the host files are in NOMAD_TASK_DIR.
	rshDir          = ".gangd-rsh"
	hostfile        = ".gangd-hostfile"
	openMPIHostfile = ".gangd-hostfile-openmpi"
	hydraHostfile   = ".gangd-hostfile-hydra"
	// openMPIHostLine is also the syntax of DeepSpeed and Horovod.
	openMPIHostLine = "%s slots=%d\n"
	// defaultJoinTimeout applies if the lane has no ready_timeout.
	defaultJoinTimeout = 10 * time.Minute
)

// MPI writes the host files of a run with protocol "none", and lets mpirun on member 0 start processes on all
// members. The members disconnect when the run's context ends. When member 0 disconnects, the other members can
// finish.
type MPI struct {
	launch.RunOnly
	Spawner *process.Spawner
	Shell   func(*linkpb.Run) rsh.Runner
	Post    func(machine.Event)
	Warn    func(string)
}

func (h MPI) PrepareRun(ctx context.Context, d *launch.RunDraft) (err error) {
	if d.Lane.Resident() {
		return nil
	}
	// Gangs of one process per GPU have no use for mpirun, and get no listener.
	allowed := d.Lane.Processes == taskconfig.PerNode && d.CheckExec() == nil
	hosts := hostsOf(d.Run, d.Lane.Ranks(), allowed)
	if err := writeHosts(d, hostfile, openMPIHostLine, hosts); err != nil {
		return fmt.Errorf("write GANGD_HOSTFILE: %w", err)
	}
	d.Env["GANGD_HOSTFILE"] = d.Task.Local(hostfile)
	if (allowed && len(hosts) > 1 || d.HidesAllocDir()) && d.Lane.SeesMounts() && d.Lane.AllocDir != "" {
		err := h.Spawner.Mount(func() (*os.Root, error) { return os.OpenRoot(string(d.Lane.AllocDir)) }, launch.AllocMount)
		if err != nil {
			d.Log.Warn("the allocation directory has another path on each member", "error", err)
		}
		d.AllocMounted = err == nil
	}
	switch {
	case len(d.Run.GetRshTicket()) > 0:
		d.Serve = func() { h.joinMemberZero(ctx, d, hosts) }
	case d.Run.GetMember() > 0 || !allowed:
	case len(hosts) == 1:
		err = configureSlots(d, []string{"localhost"})
	default:
		err = h.hostMembers(ctx, d, hosts)
	}
	if err != nil {
		return fmt.Errorf("prepare for mpirun: %w", err)
	}
	return nil
}

// hostsOf returns the host of each of a run's members, in member order. MPI would treat members with the same address
// as one node. If the gang can use MPI, all but the first of such members therefore get a unique loopback address.
func hostsOf(run *linkpb.Run, ranks int, distinct bool) (hosts []string) {
	taken := make(map[string]bool)
	for rank := 0; rank < len(run.GetPeers()); rank += ranks {
		host := run.GetPeers()[rank]
		member := len(hosts)
		if taken[host] && distinct {
			host = netip.AddrFrom4([4]byte{127, 1, byte(member >> 8), byte(member)}).String()
		}
		hosts = append(hosts, host)
		taken[host] = true
	}
	return hosts
}

// writeHosts writes a line for each host, with the number of its GPUs.
func writeHosts(d *launch.RunDraft, name, format string, hosts []string) error {
	var lines strings.Builder
	for _, host := range hosts {
		fmt.Fprintf(&lines, format, host, len(d.Lane.GPUs))
	}
	return d.Task.WriteLocal(name, lines.String())
}

// setDefaults sets each variable in env unless the program already sets it.
func setDefaults(d *launch.RunDraft, env map[string]string) {
	maps.DeleteFunc(env, func(name, _ string) bool { _, set := d.Program.Env[name]; return set })
	maps.Copy(d.Env, env)
}

// configureSlots gives mpirun one slot for each GPU. OMPI_MCA_ is for Open MPI 4, PRTE_MCA_ for Open MPI 5, and
// HYDRA_ for MPICH. Ranks keep the lane's CPUs, since mpirun would bind every gang to the same cores.
func configureSlots(d *launch.RunDraft, hosts []string) error {
	setDefaults(d, map[string]string{
		"OMPI_MCA_orte_default_hostfile":        d.Task.Local(openMPIHostfile),
		"OMPI_MCA_hwloc_base_binding_policy":    "none",
		"OMPI_MCA_rmaps_base_mapping_policy":    "slot",
		"PRTE_MCA_prte_default_hostfile":        d.Task.Local(openMPIHostfile),
		"PRTE_MCA_hwloc_default_binding_policy": "none",
		"PRTE_MCA_rmaps_default_mapping_policy": "slot",
		"HYDRA_HOST_FILE":                       d.Task.Local(hydraHostfile),
	})
	return errors.Join(writeHosts(d, openMPIHostfile, openMPIHostLine, hosts), writeHosts(d, hydraHostfile, "%s:%d\n", hosts))
}

// hostMembers sets up member 0 of a gang with several members.
func (h MPI) hostMembers(ctx context.Context, d *launch.RunDraft, hosts []string) error {
	if err := configureSlots(d, hosts); err != nil {
		return err
	}
	program := d.Task.Local(filepath.Join(rshDir, rsh.Program))
	setDefaults(d, map[string]string{
		"GANGD_RSH": program,
		// Open MPI's daemons on the other members require a remote shell program to exist, although they never run it.
		"OMPI_MCA_plm_rsh_agent":         program + ":/bin/false",
		"OMPI_MCA_plm_rsh_no_tree_spawn": "1",
		"PRTE_MCA_plm_ssh_agent":         program + ":/bin/false",
		"PRTE_MCA_plm_ssh_no_tree_spawn": "1",
		"HYDRA_LAUNCHER":                 "rsh",
		"HYDRA_LAUNCHER_EXEC":            program,
	})
	if !slices.ContainsFunc(hosts, func(host string) bool { return !net.ParseIP(host).IsLoopback() }) {
		setDefaults(d, map[string]string{"OMPI_MCA_btl_tcp_if_include": "lo"}) // Open MPI 5 refuses the equivalent setting for its daemons
	}
	hub, err := rsh.Listen(ctx, d.Lane.Node.AdvertiseAddress, d.Lane.Node.Ports, hosts, cmp.Or(d.Lane.ReadyTimeout, defaultJoinTimeout))
	if err != nil {
		return err
	}
	socket, err := installShell(d.Task)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { socket.Close() }) // also if the rank fails to start
	d.RshTicket = hub.Ticket()
	d.Serve = func() { hub.Serve(ctx, socket, h.Shell(d.Run)) }
	return nil
}

func installShell(task taskdir.Dir) (net.Listener, error) {
	local, err := taskdir.Open(task.Path, "local")
	if err != nil {
		return nil, err
	}
	defer local.Close()
	if err := errors.Join(local.RemoveAll(rshDir), local.Mkdir(rshDir, 0o700)); err != nil {
		return nil, err
	}
	dir, err := taskdir.OpenChild(local, rshDir)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	uid := -1
	if task.User != nil {
		uid = task.User.UID
	}
	socket, err := rsh.Install(dir, uid)
	if err != nil {
		return nil, err
	}
	if err := dir.Chmod(".", 0o755); err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	return socket, nil
}

// joinMemberZero runs the commands that member 0 sends, until member 0 has ended.
func (h MPI) joinMemberZero(ctx context.Context, d *launch.RunDraft, hosts []string) {
	run := d.Run
	// Open MPI distinguishes nodes by their host names, and would try to share memory with the other lane.
	if hostname := hosts[run.GetMember()]; !slices.Contains(run.GetPeers(), hostname) {
		if err := h.Spawner.SetHostname(hostname); err != nil {
			d.Log.Warn("MPI cannot tell this member from others on its host", "error", err)
		}
	}
	if err := rsh.Join(ctx, run.GetMasterAddress(), run.GetRshTicket(), int(run.GetMember()), h.Shell(run)); err != nil {
		h.Warn("mpirun cannot use this member: " + err.Error())
	}
	if ctx.Err() == nil {
		h.Post(machine.MemberZeroEnded{Attempt: machine.AttemptOf(run)})
	}
}
