// Package devcluster runs the cluster of `gangd dev`: Consul, Nomad, GPU nodes and gangd on loopback, from installed
// binaries and without root. The nodes are simulated, unless a single node uses the host's own GPUs.
//
// All three servers require tokens, which only the cluster's owner can get: see FindCredentials.
package devcluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"

	"github.com/gangd/gangd/internal/node/gpulist"
)

// These are the defaults and limits of Options. They are the same as in terraform/dev.
const (
	DefaultNodes    = 2
	DefaultBasePort = 4600
	GPUsPerNode     = 8

	maxNodes    = 100
	minBasePort = 1024
	maxBasePort = 32400
)

// Options describes a cluster.
type Options struct {
	Nodes int
	// RealGPUs gives the node the host's GPUs, CPU and memory. Nodes must then be 1.
	RealGPUs bool
	// WeakIsolation sets the driver's allow_weak_isolation.
	WeakIsolation bool
	Ports         Ports
	// DataDir keeps the cluster's data across restarts. If it is empty, the data is deleted with the cluster.
	DataDir string
	// Configs lists additional configuration files or directories of the gangd agent.
	Configs []string
	// ParkMiB is the reference template's park_memory; 0 disables parking.
	ParkMiB int
	// Classifier runs jobspecs/moderation, with the file ClassifierModels as its models.toml if that is set.
	Classifier       bool
	ClassifierModels string
}

// maxParkMiB limits Options.ParkMiB, so that a simulated node has the memory for one lane with parked models on each GPU.
const maxParkMiB = 64 << 10

// Validate returns an error if an option is out of range.
func (o Options) Validate() error {
	if o.Nodes < 1 || o.Nodes > maxNodes {
		return fmt.Errorf("invalid -nodes %d: must be between 1 and %d", o.Nodes, maxNodes)
	}
	if o.RealGPUs && o.Nodes != 1 {
		return errors.New("-real-gpus starts one node: omit -nodes")
	}
	if o.Ports.Base < minBasePort || o.Ports.Base > maxBasePort {
		return fmt.Errorf("invalid -base-port %d: must be between %d and %d", o.Ports.Base, minBasePort, maxBasePort)
	}
	if o.ParkMiB < 0 || o.ParkMiB > maxParkMiB {
		return fmt.Errorf("invalid -park-mib %d: must be between 0 and %d", o.ParkMiB, maxParkMiB)
	}
	return nil
}

// Cluster holds the options and program paths of a cluster that has passed the checks of New, and is ready to run.
type Cluster struct {
	options  Options
	programs programs
	realGPUs gpulist.List
}

// RealGPUs returns the GPUs that New has found. The list is empty without Options.RealGPUs.
func (c *Cluster) RealGPUs() gpulist.List { return c.realGPUs }

// Info describes a running cluster.
type Info struct {
	// Logs is the directory with one log file per agent.
	Logs string
	// ExampleGang is the path of a gang file that needs two nodes.
	ExampleGang string
	// AgentPID is the process ID of the gangd agent.
	AgentPID    int
	Credentials Credentials
}

// New checks that the programs are installed, the ports are free, and real GPUs can be used. It starts no agent.
func New(ctx context.Context, o Options) (*Cluster, error) {
	if runtime.GOOS != "linux" {
		return nil, errors.New("gangd dev needs Linux: run it in a virtual machine")
	}
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("locate the gangd binary: %w", err)
	}
	found, err := findPrograms(ctx, self)
	errs := []error{err, o.Ports.checkFree(o.Nodes)}
	cluster := &Cluster{options: o, programs: found}
	if plugin := found["gangd-device"]; o.RealGPUs && plugin != "" {
		cluster.realGPUs, err = findRealGPUs(ctx, plugin)
		if err != nil {
			errs = append(errs, fmt.Errorf("%w\nTo use simulated GPUs instead, omit -real-gpus", err))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return cluster, nil
}

// Run starts the cluster, calls ready, and waits until ctx ends or an agent exits. It then stops every
// process, and deletes all but the data directory. After a failure it also keeps the logs.
// Progress, and the outcome of each configuration reload, are written to out.
func (c *Cluster) Run(ctx context.Context, out io.Writer, ready func(Info)) error {
	if os.Geteuid() == 0 {
		// sudo keeps its caller's umask, but tasks and the owner must reach files that root creates.
		syscall.Umask(0o022)
	}
	socket, err := listenForOwner(c.options.Ports)
	if err != nil {
		return err
	}
	defer socket.close()
	var data *dataDir
	if c.options.DataDir != "" {
		data, err = openDataDir(c.options.DataDir)
		if err != nil {
			return err
		}
		defer data.close()
	}
	dir, err := newWorkdir(c.options.Ports, data)
	if err != nil {
		return err
	}
	running, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var watcher sync.WaitGroup
	watcher.Go(func() { fail(dir.watch(running)) })
	info, err := c.start(running, dir, socket, out)
	if err == nil {
		ready(info)
		err = followReloads(running, filepath.Join(info.Logs, gangdName+".log"), out)
	}
	fail(err)
	watcher.Wait()
	if ctx.Err() != nil {
		return stop(dir, out)
	}
	return errors.Join(fmt.Errorf("%w\nThe logs remain in %s", context.Cause(running), info.Logs), dir.remove(true))
}

// stop removes a healthy cluster. If its data is kept, gangs save first, unless the user interrupts again.
func stop(dir *workdir, out io.Writer) error {
	if dir.data == nil {
		return dir.remove(false)
	}
	interrupted, release := signal.NotifyContext(context.Background(), os.Interrupt)
	defer release()
	defer context.AfterFunc(interrupted, dir.stopSaving)()
	fmt.Fprintln(out, "\n==> Stopping. Running gangs have 5 minutes to save. To skip that, press Ctrl-C again.")
	return dir.remove(false)
}
