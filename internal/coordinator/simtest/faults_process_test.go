package simtest

import (
	"syscall"
	"time"

	"github.com/gangd/gangd/plugins/driver/process"
)

// processFaults affect the processes and allocations of lanes.
var processFaults = []fault{
	{name: "a rank is killed", inject: func(s *scenario) {
		k := s.runningKeeper()
		pick(s.world, k.ranks...).exit(process.Exit{Code: 137, Signal: syscall.SIGKILL}, true)
	}},
	{name: "a process cannot exit", repairable: true, inject: func(s *scenario) {
		s.blockRank()
	}},
	{name: "model switches fail for a while", inject: func(s *scenario) {
		s.site.reliableSwitches = false
		s.after(30*time.Second, func() { s.site.reliableSwitches = true })
	}},
	{name: "a keeper is killed", inject: func(s *scenario) {
		s.runningKeeper().kill()
	}},
	{name: "a keeper freezes", repairable: true, inject: func(s *scenario) {
		k := s.runningKeeper()
		k.suspend()
		s.onRepair(k.resume)
	}},
	{name: "a lane's job is stopped", inject: func(s *scenario) {
		s.nomad.stopJob(s.runningKeeper().alloc.job.id)
	}},
	{name: "Nomad preempts a lane", inject: func(s *scenario) {
		s.nomad.preempt(s.runningKeeper().alloc)
	}},
}

// blockRank makes a rank of the victim hang in a system call. The GPUs of its lane count as unhealthy until the repair.
func (s *scenario) blockRank() {
	k := s.runningKeeper()
	r := pick(s.world, k.ranks...)
	r.hung = true
	s.oracle.damageGPUs(k.node, k.gpus...)
	s.onRepair(r.unblock)
}
