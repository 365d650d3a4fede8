package gpu

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// scanInterval is how often a GPU's memory use is read. The GPU's processes are listed when its memory use has
	// changed, and otherwise every listInterval.
	scanInterval = 2 * time.Second
	listInterval = 30 * time.Second
	// kernelListInterval replaces both intervals if the kernel manages the GPU's memory, because memory use then says
	// nothing about processes. A listing costs four NVML calls, so listing at this interval costs as much as reading
	// the memory use every scanInterval.
	kernelListInterval = 4 * scanInterval
	// maxNamedProcesses is the maximum number of processes named in a ForeignUse.Reason.
	maxNamedProcesses = 4
)

// Origin classifies a process by who started it.
type Origin int

const (
	// OriginUnknown is for a process that cannot be inspected, or is in an unidentified container.
	OriginUnknown Origin = iota
	// OriginNomad is a lane, or a Nomad task that has reserved the GPU.
	OriginNomad
	// OriginForeign is a process that is known to be neither a lane nor such a task.
	OriginForeign
)

// Inspector returns the origin and the name, if known, of a process on a GPU.
type Inspector func(pid int, uuid string) (origin Origin, name string)

// ForeignUse is the use of a GPU by anything that is not known to be a lane or a Nomad task. It is not a fault, so it
// does not affect the GPU's health.
type ForeignUse struct {
	// Reason names the processes, their memory and the remedy. It is empty if there is no such use.
	Reason string
	// Certain is false if the use may belong to the lane or task that has the GPU.
	Certain bool
}

// foreignReport is a change of one GPU's ForeignUse.
type foreignReport struct {
	uuid string
	use  ForeignUse
}

// watchForeignUse scans one GPU until the context ends. It hangs if NVML does.
func (m *Monitor) watchForeignUse(ctx context.Context, s *foreignScanner) {
	tick := time.NewTicker(scanInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		before := s.use
		after := s.scan(time.Now())
		if after != before {
			select {
			case m.foreignReports <- foreignReport{s.gpu.UUID, s.use}:
			case <-ctx.Done():
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// foreignScanner tracks the foreign use of one GPU. A holder is a process that keeps gangs off the GPU (see
// Usage.Holders). The scanner reports a holder only after two consecutive scans have found it, because a process that
// is exiting can no longer be identified.
type foreignScanner struct {
	library *Library
	inspect Inspector
	gpu     GPU

	use         ForeignUse
	describedAt time.Time
	// suspects are the possibly foreign holders in the last listing. reported are the holders that the use field describes.
	suspects, reported []suspect
	// nomadPIDs holds the PIDs that had OriginNomad in the last listing. They are not inspected again.
	nomadPIDs []int
	usedMiB   uint64
	listedAt  time.Time

	kernelManaged bool
}

// suspect is a holder that may be foreign. PID 0 stands for memory without a process.
type suspect struct {
	Process
	origin Origin
	name   string
}

func (s suspect) same(other suspect) bool { return s.PID == other.PID && s.origin == other.origin }

// scan returns the GPU's current foreign use. If the GPU does not respond, it returns the previous result.
func (s *foreignScanner) scan(now time.Time) ForeignUse {
	settled := slices.EqualFunc(s.suspects, s.reported, suspect.same)
	if settled && s.kernelManaged && now.Sub(s.listedAt) < kernelListInterval {
		return s.use
	}
	h, usage, err := s.library.findResponsive(s.gpu.UUID)
	if err != nil {
		return s.use
	}
	if settled && !s.kernelManaged && usage.UsedMiB == s.usedMiB && now.Sub(s.listedAt) < listInterval {
		return s.use
	}
	usage, err = s.library.withProcesses(h, usage)
	if err != nil {
		return s.use
	}
	s.usedMiB = usage.UsedMiB
	s.kernelManaged = usage.KernelManaged
	s.listedAt = now
	previous := s.suspects
	s.identify(usage)
	confirmed := slices.DeleteFunc(slices.Clone(s.suspects), func(found suspect) bool {
		return !slices.ContainsFunc(previous, func(p suspect) bool { return p.PID == found.PID })
	})
	// Each change is sent to the leader, so the memory figures are refreshed only every listInterval.
	if !slices.EqualFunc(confirmed, s.reported, suspect.same) || now.Sub(s.describedAt) >= listInterval {
		s.use = describeUse(s.gpu, confirmed)
		s.reported = confirmed
		s.describedAt = now
	}
	return s.use
}

// identify classifies each holder, and stores it in either nomadPIDs or suspects.
func (s *foreignScanner) identify(usage Usage) {
	previousNomadPIDs := s.nomadPIDs
	s.nomadPIDs = nil
	s.suspects = nil
	for _, p := range usage.Holders() {
		found := suspect{Process: p, origin: OriginNomad}
		if !slices.Contains(previousNomadPIDs, p.PID) {
			found.origin, found.name = s.inspect(p.PID, s.gpu.UUID)
		}
		if found.origin == OriginNomad {
			s.nomadPIDs = append(s.nomadPIDs, p.PID)
		} else {
			s.suspects = append(s.suspects, found)
		}
	}
	if mib := usage.OrphanedMiB(); mib > 0 {
		s.suspects = append(s.suspects, suspect{Process: Process{MemoryMiB: mib}})
	}
}

func describeUse(g GPU, holders []suspect) ForeignUse {
	if len(holders) == 0 {
		return ForeignUse{}
	}
	if holders[0].PID == 0 {
		return ForeignUse{Reason: fmt.Sprintf("%d MiB are in use, but NVML reports no process: find it with `fuser -v /dev/nvidia%d` and stop it, or %s.",
			holders[0].MemoryMiB, g.Minor, resetInstructions(g))}
	}
	if !slices.ContainsFunc(holders, func(h suspect) bool { return !h.GraphicsOnly }) {
		return describeDesktop(holders)
	}
	return ForeignUse{
		Reason: fmt.Sprintf("in use outside Nomad by %s: stop each process, or run it as a Nomad job that requests the GPU. The GPU then returns to service by itself.",
			nameHolders(holders)),
		Certain: anyForeign(holders),
	}
}

// describeDesktop describes use by graphics programs only, which may keep running if they use less memory.
func describeDesktop(holders []suspect) ForeignUse {
	largestFirst := slices.SortedStableFunc(slices.Values(holders), func(a, b suspect) int { return cmp.Compare(b.MemoryMiB, a.MemoryMiB) })
	return ForeignUse{
		Reason: fmt.Sprintf("in use outside Nomad by %s: graphics programs may hold %d MiB in all, so close some, or log out of the desktop. The GPU then returns to service by itself.",
			nameHolders(largestFirst), idleMiB),
		Certain: anyForeign(holders),
	}
}

func anyForeign(holders []suspect) bool {
	return slices.ContainsFunc(holders, func(h suspect) bool { return h.origin == OriginForeign })
}

func nameHolders(holders []suspect) string {
	var names []string
	for _, h := range holders[:min(len(holders), maxNamedProcesses)] {
		name := fmt.Sprintf("PID %d", h.PID)
		if h.name != "" {
			name += " (" + h.name + ")"
		}
		if h.MemoryMiB > 0 {
			name += fmt.Sprintf(" with %d MiB", h.MemoryMiB)
		}
		names = append(names, name)
	}
	if more := len(holders) - maxNamedProcesses; more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(names, ", ")
}
