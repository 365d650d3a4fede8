package gpu

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
	"github.com/hashicorp/go-hclog"
)

const (
	// faultChunkBytes is the most that is read from a fault file at a time, and therefore the maximum line length.
	faultChunkBytes = 1 << 20
	// maxFaultEvents limits the events that are buffered for a slow reader.
	maxFaultEvents = 4096
)

// mockState is a simulated GPU's current state.
type mockState struct {
	lost      bool
	action    RecoveryAction
	processes map[int]uint64 // memory in MiB, keyed by PID
	heldMiB   uint64
	// loadPercent is nil unless a line has fixed the utilization.
	loadPercent *int

	hung         bool
	throttle     uint64 // NVML's mask of clock reasons
	memoryErrors uint64 // uncorrectable ECC errors

	remappedRows              int
	remapPending, remapFailed bool

	linksDown, linkRecoveries int
	fabricDown                bool
	mig                       bool
}

func (s mockState) usedBytes() uint64 {
	used := s.heldMiB
	for _, memoryMiB := range s.processes {
		used += memoryMiB
	}
	return used << 20
}

type mockEvent struct {
	gpu  int
	kind uint64 // NVML's event type
	xid  uint64 // set only for an XID event
}

// faultFile tails a fault file, whose format the package comment describes. Its state results from applying the
// file's lines in order, so every process that reads the file sees the same state.
type faultFile struct {
	path string
	log  hclog.Logger

	mu     sync.Mutex
	states []mockState
	// file identifies the file being read, and offset is the position in it.
	file   fs.FileInfo
	offset int64
	line   int
	// lastError is the last read error, kept so that each error is logged once.
	lastError string
	// events holds the most recent events. dropped counts the earlier events that were discarded.
	events  []mockEvent
	dropped int
}

func newFaultFile(path string, gpus int, log hclog.Logger) *faultFile {
	f := &faultFile{path: path, log: log, states: make([]mockState, gpus)}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refresh()
	return f
}

// state returns a copy of a GPU's current state.
func (f *faultFile) state(gpu int) mockState {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refresh()
	s := f.states[gpu]
	s.processes = maps.Clone(s.processes)
	return s
}

// endCursor returns the cursor position after the last event so far.
func (f *faultFile) endCursor() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refresh()
	return f.dropped + len(f.events)
}

// next returns the event at the cursor, if any, and advances the cursor.
func (f *faultFile) next(cursor *int) (mockEvent, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refresh()
	if *cursor < f.dropped {
		f.log.Error("dropped unread simulated events", "events", f.dropped-*cursor)
		*cursor = f.dropped
	}
	if *cursor == f.dropped+len(f.events) {
		return mockEvent{}, false
	}
	e := f.events[*cursor-f.dropped]
	*cursor++
	return e, true
}

// refresh applies the lines that were appended to the file.
func (f *faultFile) refresh() {
	if f.path == "" {
		return
	}
	err := f.read()
	switch {
	case err == nil:
		f.lastError = ""
	case err.Error() != f.lastError:
		f.lastError = err.Error()
		f.log.Error("failed to read the fault file", "error", err)
	}
}

func (f *faultFile) read() error {
	info, err := os.Stat(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		if f.file != nil {
			f.reset()
		}
		return nil
	}
	if err != nil {
		return fmt.Errorf("checking the fault file: %w", err)
	}
	if f.file != nil && (!os.SameFile(f.file, info) || info.Size() < f.offset) {
		f.reset()
	}
	f.file = info
	if info.Size() == f.offset {
		return nil
	}
	file, err := os.Open(f.path)
	if err != nil {
		return fmt.Errorf("opening the fault file: %w", err)
	}
	defer file.Close()
	chunk, err := io.ReadAll(io.NewSectionReader(file, f.offset, faultChunkBytes))
	if err != nil {
		return fmt.Errorf("reading the fault file %s: %w", f.path, err)
	}
	// A line without its newline is still being written.
	whole := chunk[:bytes.LastIndexByte(chunk, '\n')+1]
	if len(whole) == 0 && len(chunk) == faultChunkBytes {
		return fmt.Errorf("reading the fault file %s: line %d is longer than %d bytes", f.path, f.line+1, faultChunkBytes)
	}
	f.offset += int64(len(whole))
	for line := range strings.Lines(string(whole)) {
		f.line++
		if err := f.apply(line); err != nil {
			f.log.Error("skipping an invalid line in the fault file", "file", f.path, "line", f.line, "text", strings.TrimSpace(line), "error", err)
		}
	}
	return nil
}

// reset discards all faults and the read position.
func (f *faultFile) reset() {
	f.states = make([]mockState, len(f.states))
	f.file = nil
	f.offset = 0
	f.line = 0
}

// faultForms lists the valid line formats of a fault file. Uppercase words are placeholders for values.
var faultForms = []struct {
	form  string
	apply func(f *faultFile, v faultValues)
}{
	{"xid CODE gpu INDEX", func(f *faultFile, v faultValues) { f.raiseXID(v.gpu, v.code, effectOf(v.code)) }},
	{"xid CODE gpu INDEX action ACTION", func(f *faultFile, v faultValues) {
		f.raiseXID(v.gpu, v.code, func(s *mockState) { s.action = v.action })
	}},
	{"action ACTION gpu INDEX", func(f *faultFile, v faultValues) { f.states[v.gpu].action = v.action }},
	{"recover gpu INDEX", func(f *faultFile, v faultValues) { f.recover(v.gpu) }},
	{"recover all", func(f *faultFile, _ faultValues) {
		for gpu := range f.states {
			f.recover(gpu)
		}
	}},
	{"process gpu INDEX pid PID memory MEMORY", func(f *faultFile, v faultValues) {
		if f.states[v.gpu].processes == nil {
			f.states[v.gpu].processes = map[int]uint64{}
		}
		f.states[v.gpu].processes[v.pid] = v.memoryMiB
	}},
	{"exit gpu INDEX pid PID", func(f *faultFile, v faultValues) { delete(f.states[v.gpu].processes, v.pid) }},
	{"hold gpu INDEX memory MEMORY", func(f *faultFile, v faultValues) { f.states[v.gpu].heldMiB = v.memoryMiB }},
	{"load PERCENT gpu INDEX", func(f *faultFile, v faultValues) { f.states[v.gpu].loadPercent = &v.percent }},
	{"throttle REASON gpu INDEX", func(f *faultFile, v faultValues) { f.states[v.gpu].throttle = v.throttle }},
	{"ecc gpu INDEX", func(f *faultFile, v faultValues) {
		f.states[v.gpu].memoryErrors++
		f.emit(mockEvent{gpu: v.gpu, kind: nvml.EventTypeDoubleBitEccError})
	}},
	{"remap pending gpu INDEX", func(f *faultFile, v faultValues) {
		f.states[v.gpu].remappedRows++
		f.states[v.gpu].remapPending = true
		f.emit(mockEvent{gpu: v.gpu, kind: nvml.EventTypeDramRetirementEvent})
	}},
	{"remap failed gpu INDEX", func(f *faultFile, v faultValues) {
		f.states[v.gpu].remapFailed = true
		f.emit(mockEvent{gpu: v.gpu, kind: nvml.EventTypeDramRetirementFailure})
	}},
	{"nvlink down gpu INDEX", func(f *faultFile, v faultValues) { f.states[v.gpu].linksDown++ }},
	{"nvlink flap gpu INDEX", func(f *faultFile, v faultValues) { f.states[v.gpu].linkRecoveries++ }},
	{"fabric down gpu INDEX", func(f *faultFile, v faultValues) { f.states[v.gpu].fabricDown = true }},
	{"mig gpu INDEX", func(f *faultFile, v faultValues) {
		f.states[v.gpu].mig = true
		f.emit(mockEvent{gpu: v.gpu, kind: nvml.EventMigConfigChange})
	}},
	{"hang gpu INDEX", func(f *faultFile, v faultValues) { f.states[v.gpu].hung = true }},
}

// throttleBits maps the throttle reasons of a fault file to NVML's bits. As on real hardware, each specific reason
// also sets the general slowdown bit.
var throttleBits = map[string]uint64{
	"none":        0,
	"hardware":    nvml.ClocksThrottleReasonHwSlowdown,
	"heat":        nvml.ClocksThrottleReasonHwSlowdown | nvml.ClocksThrottleReasonHwThermalSlowdown,
	"power_brake": nvml.ClocksThrottleReasonHwSlowdown | nvml.ClocksThrottleReasonHwPowerBrakeSlowdown,
}

// effectOf returns the lasting change that an XID makes to a GPU's state.
func effectOf(xid uint64) func(*mockState) {
	return func(s *mockState) {
		switch ClassOf(xid) {
		case ClassReset:
			s.action = ActionReset
		case ClassWorkflow, ClassLink:
			s.action = ActionDrainAndReset
		case ClassReboot:
			s.lost = true
		}
	}
}

// raiseXID applies effect to a GPU's state, and emits the XID event.
func (f *faultFile) raiseXID(gpu int, xid uint64, effect func(*mockState)) {
	effect(&f.states[gpu])
	f.emit(mockEvent{gpu: gpu, kind: nvml.EventTypeXidCriticalError, xid: xid})
}

func (f *faultFile) emit(e mockEvent) {
	f.events = append(f.events, e)
	if extra := len(f.events) - maxFaultEvents; extra > 0 {
		f.events = slices.Delete(f.events, 0, extra)
		f.dropped += extra
	}
}

// recover clears a GPU's faults. It keeps the GPU's processes, held memory and remapped row count.
func (f *faultFile) recover(gpu int) {
	f.raiseXID(gpu, xidRecoveryAction, func(s *mockState) {
		*s = mockState{processes: s.processes, heldMiB: s.heldMiB, remappedRows: s.remappedRows}
	})
}

// faultValues holds the values parsed from one line.
type faultValues struct {
	code      uint64
	gpu, pid  int
	percent   int
	memoryMiB uint64
	action    RecoveryAction
	throttle  uint64
}

// apply parses one line of the fault file, and changes the simulated GPUs accordingly.
func (f *faultFile) apply(line string) error {
	words := strings.Fields(line)
	if len(words) == 0 || strings.HasPrefix(words[0], "#") {
		return nil
	}
	var forms []string
	for _, known := range faultForms {
		forms = append(forms, strconv.Quote(known.form))
		form := strings.Fields(known.form)
		if !matches(form, words) {
			continue
		}
		v, err := f.parseValues(form, words)
		if err != nil {
			return err
		}
		known.apply(f, v)
		return nil
	}
	return fmt.Errorf("expected one of %s", strings.Join(forms, ", "))
}

func isPlaceholder(word string) bool { return word == strings.ToUpper(word) }

func matches(form, words []string) bool {
	return slices.EqualFunc(form, words, func(expected, word string) bool { return isPlaceholder(expected) || expected == word })
}

func (f *faultFile) parseValues(form, words []string) (faultValues, error) {
	var v faultValues
	for i, kind := range form {
		word := words[i]
		var err error
		switch kind {
		case "CODE":
			v.code, err = strconv.ParseUint(word, 10, 64)
		case "INDEX":
			v.gpu, err = strconv.Atoi(word)
			if err == nil && (v.gpu < 0 || v.gpu >= len(f.states)) {
				err = fmt.Errorf("gpu %d: the server has GPUs 0 to %d", v.gpu, len(f.states)-1)
			}
		case "PID":
			v.pid, err = strconv.Atoi(word)
		case "PERCENT":
			v.percent, err = parsePercent(word)
		case "MEMORY":
			v.memoryMiB, err = parseMiB(word)
		case "ACTION":
			v.action, err = parseAction(word)
		case "REASON":
			v.throttle, err = parseThrottle(word)
		}
		if err != nil {
			return faultValues{}, err
		}
	}
	return v, nil
}

func parseMiB(word string) (uint64, error) {
	number, ok := strings.CutSuffix(word, "MiB")
	if !ok {
		return 0, fmt.Errorf("memory %q: expected a number and MiB, such as 1000MiB", word)
	}
	return strconv.ParseUint(number, 10, 32)
}

func parseAction(word string) (RecoveryAction, error) {
	for action, name := range actionNames {
		if name == word && action != ActionUnknown {
			return action, nil
		}
	}
	return 0, fmt.Errorf("action %q: expected none, reset, reboot, drain_p2p, drain_and_reset, recover_imex, bus_reset or system_reboot", word)
}

func parseThrottle(word string) (uint64, error) {
	bits, ok := throttleBits[word]
	if !ok {
		return 0, fmt.Errorf("throttle %q: expected heat, power_brake, hardware or none", word)
	}
	return bits, nil
}
