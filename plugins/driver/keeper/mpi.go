package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/rsh"
)

const (
	// rshDir and the host files of mpirun are in NOMAD_TASK_DIR.
	rshDir          = ".gangd-rsh"
	openMPIHostfile = ".gangd-hostfile-openmpi"
	hydraHostfile   = ".gangd-hostfile-hydra"
	// defaultJoinTimeout applies if the lane has no ready_timeout.
	defaultJoinTimeout = 10 * time.Minute
)

// mpiRun is the MPI support of one run with protocol "none".
type mpiRun struct {
	// env holds defaults for the rank's environment.
	env map[string]string
	// ticket is set on member 0 of several.
	ticket rsh.Ticket
	// serve is called once spawn works, and returns when the run has ended.
	serve func()
	close context.CancelFunc
}

// allowsMPI reports whether mpirun on member 0 may use the whole gang. Other gangs of one process
// per GPU have no use for it, and get no listener.
func (r *ranks) allowsMPI(run *linkpb.Run) bool {
	return r.cfg.Processes == taskconfig.PerNode && r.checkSpawn(run) == nil
}

// prepareMPI runs before the ranks start.
func (r *ranks) prepareMPI(ctx context.Context, run *linkpb.Run) (m *mpiRun, err error) {
	m = &mpiRun{serve: func() {}}
	ctx, m.close = context.WithCancel(ctx)
	hosts := r.hosts(run)
	if r.allowsMPI(run) && len(hosts) > 1 {
		r.mountAllocDir()
	}
	switch {
	case len(run.GetRshTicket()) > 0:
		m.serve = func() { r.joinMemberZero(ctx, run, hosts) }
	case run.GetMember() > 0 || !r.allowsMPI(run):
	case len(hosts) == 1:
		m.env, err = r.mpiEnv([]string{"localhost"})
	default:
		err = r.hostMembers(ctx, m, run, hosts)
	}
	if err != nil {
		m.close()
		return nil, fmt.Errorf("prepare for mpirun: %w", err)
	}
	maps.DeleteFunc(m.env, func(name, _ string) bool { _, set := r.program().env[name]; return set })
	r.mpi.Store(m)
	return m, nil
}

// closeMPI disconnects the members. On member 0, that lets the others finish.
func (r *ranks) closeMPI() {
	if m := r.mpi.Swap(nil); m != nil {
		m.close()
	}
}

// rshTicket is what member 0 answers its run order with, for the other members.
func (r *ranks) rshTicket() []byte {
	if m := r.mpi.Load(); m != nil {
		return m.ticket
	}
	return nil
}

// mpiEnv gives mpirun one slot for each GPU. OMPI_MCA_ is for Open MPI 4, PRTE_MCA_ for Open MPI 5, and
// HYDRA_ for MPICH. Ranks keep the lane's CPUs, since mpirun would bind every gang to the same cores.
func (r *ranks) mpiEnv(hosts []string) (map[string]string, error) {
	env := map[string]string{
		"OMPI_MCA_orte_default_hostfile":        r.localPath(openMPIHostfile),
		"OMPI_MCA_hwloc_base_binding_policy":    "none",
		"OMPI_MCA_rmaps_base_mapping_policy":    "slot",
		"PRTE_MCA_prte_default_hostfile":        r.localPath(openMPIHostfile),
		"PRTE_MCA_hwloc_default_binding_policy": "none",
		"PRTE_MCA_rmaps_default_mapping_policy": "slot",
		"HYDRA_HOST_FILE":                       r.localPath(hydraHostfile),
	}
	return env, errors.Join(
		r.writeLocal(openMPIHostfile, r.hostLines(openMPIHostLine, hosts)),
		r.writeLocal(hydraHostfile, r.hostLines("%s:%d\n", hosts)))
}

// hostMembers sets up member 0 of several.
func (r *ranks) hostMembers(ctx context.Context, m *mpiRun, run *linkpb.Run, hosts []string) (err error) {
	if m.env, err = r.mpiEnv(hosts); err != nil {
		return err
	}
	program := r.localPath(filepath.Join(rshDir, rsh.Program))
	maps.Copy(m.env, map[string]string{
		"GANGD_RSH": program,
		// Open MPI's daemons on the other members insist on finding an agent, although they use none.
		"OMPI_MCA_plm_rsh_agent":         program + ":/bin/false",
		"OMPI_MCA_plm_rsh_no_tree_spawn": "1",
		"PRTE_MCA_plm_ssh_agent":         program + ":/bin/false",
		"PRTE_MCA_plm_ssh_no_tree_spawn": "1",
		"HYDRA_LAUNCHER":                 "rsh",
		"HYDRA_LAUNCHER_EXEC":            program,
	})
	if !slices.ContainsFunc(hosts, func(host string) bool { return !net.ParseIP(host).IsLoopback() }) {
		m.env["OMPI_MCA_btl_tcp_if_include"] = "lo" // Open MPI 5 refuses the same for its daemons
	}
	hub, err := rsh.Listen(ctx, r.cfg.Node.AdvertiseAddress, r.cfg.Node.Ports, hosts, cmp.Or(r.cfg.ReadyTimeout, defaultJoinTimeout))
	if err != nil {
		return err
	}
	socket, err := r.installShell()
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { socket.Close() }) // also if the rank fails to start
	m.ticket, m.serve = hub.Ticket(), func() { hub.Serve(ctx, socket, r.shellRunner(run)) }
	return nil
}

func (r *ranks) installShell() (net.Listener, error) {
	local, err := openDir(r.cfg.TaskDir, "local")
	if err != nil {
		return nil, err
	}
	defer local.Close()
	if err := errors.Join(local.RemoveAll(rshDir), local.Mkdir(rshDir, 0o700)); err != nil {
		return nil, err
	}
	dir, err := openChild(local, rshDir)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	uid := -1
	if r.user != nil {
		uid = r.user.UID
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

// joinMemberZero runs member 0's commands until that has ended.
func (r *ranks) joinMemberZero(ctx context.Context, run *linkpb.Run, hosts []string) {
	// Open MPI tells nodes apart by their host names, and would try to share memory with the other lane.
	if own := hosts[run.GetMember()]; !slices.Contains(run.GetPeers(), own) {
		if err := r.spawner.SetHostname(own); err != nil {
			r.log.Warn("MPI cannot tell this member from others on its host", "error", err)
		}
	}
	if err := rsh.Join(ctx, run.GetMasterAddress(), run.GetRshTicket(), int(run.GetMember()), r.shellRunner(run)); err != nil {
		r.warn("mpirun cannot use this member: " + err.Error())
	}
	if ctx.Err() == nil {
		r.post(machine.MemberZeroEnded{Attempt: machine.AttemptOf(run)})
	}
}
