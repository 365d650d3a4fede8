package simtest

import "time"

// stopMargin is how long after the kill timeout the driver plugin kills a keeper.
const stopMargin = 3 * time.Second

// defects holds the faults of a node that keeps running.
type defects struct {
	// clientDown is true while the Nomad client is not running.
	clientDown bool
	// crashesPrograms is true if every program crashes on the node, as with a damaged library.
	crashesPrograms bool
	// fabricDown is true if the node's ranks cannot reach those on other nodes.
	fabricDown bool
	// checksFail is true if the node's network probes and blob store checks fail, although gangs work there.
	checksFail bool
	// flushHangs is true if the node has cached writes and cannot reach their file server.
	flushHangs bool
	// producesNaNs marks the GPUs that compute wrong results without any report from NVML.
	producesNaNs [gpusPerNode]bool
	// foreignUse marks the GPUs that a process outside Nomad uses.
	foreignUse [gpusPerNode]bool
}

// exit ends a plugin's process. The kernel closes its stream.
func (c *client) exit() {
	c.exited = true
	if c.stream != nil {
		c.close(c.stream)
	}
}

// suspend stops the keeper's own process, as SIGSTOP does. Its ranks keep running.
func (k *keeper) suspend() {
	k.suspended = true
	k.vanish()
}

// resume reverses suspend.
func (k *keeper) resume() {
	backlog := k.backlog
	k.backlog = nil
	k.suspended = false
	for _, e := range backlog {
		k.handle(e)
	}
	k.connect()
}
