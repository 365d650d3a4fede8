package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/node/runner"
)

const (
	defaultModelMiB = 16
	maxModelMiB     = 1 << 20
)

// modelOptions describe the simulated weights of a lane that parks models. All models draw from the
// same bank, so parking never changes a video.
type modelOptions struct {
	wakeTime      time.Duration
	sizes         map[string]int64 // bytes for all ranks of a lane together, by model name; the key "" holds the default
	failLoadModel string
	failWakeModel string
}

func (o *modelOptions) registerFlags(flags *flag.FlagSet) {
	o.sizes = map[string]int64{"": defaultModelMiB << 20}
	flags.DurationVar(&o.wakeTime, "wake", 0, "with parking: simulated `duration` of waking a model")
	flags.Func("model-mib", fmt.Sprintf("with parking: host RAM of every model, or of one, as `[NAME=]MIB`; may be repeated (default %d)", defaultModelMiB), o.setSize)
	flags.StringVar(&o.failLoadModel, "fail-load", "", "fault injection, with parking: the model with this `NAME` is reported as bad_model")
	flags.StringVar(&o.failWakeModel, "fail-wake", "", "fault injection: the model with this `NAME` cannot be woken once it was parked or preloaded")
}

// setSize parses one value of the flag -model-mib.
func (o *modelOptions) setSize(text string) error {
	name, size, named := strings.Cut(text, "=")
	if !named {
		name = ""
		size = text
	}
	mib, err := strconv.ParseInt(size, 10, 64)
	if err != nil || mib < 0 || mib > maxModelMiB {
		return fmt.Errorf("want [NAME=]MIB, with MIB from 0 to %d", maxModelMiB)
	}
	o.sizes[name] = mib << 20
	return nil
}

func (o *modelOptions) size(name string) int64 {
	if size, ok := o.sizes[name]; ok {
		return size
	}
	return o.sizes[""]
}

// hostModel is one rank's share of a model in host RAM.
type hostModel struct {
	*program
	name      string
	memory    []byte
	wasParked bool // the model was parked or preloaded at some point
}

// LoadModel implements runner.ParkingProgram.
func (s keeperProgram) LoadModel(ctx context.Context, load runner.Load) (runner.LoadedModel, error) {
	m := &hostModel{program: s.program, name: load.Model.Name, wasParked: load.Background}
	size := s.models.size(m.name)
	switch {
	case m.name != "" && m.name == s.models.failLoadModel:
		return nil, &runner.Error{Class: runner.ClassBadModel, Message: fmt.Sprintf("model %q is invalid (injected by -fail-load)", m.name)}
	case load.MaxBytes == 0:
		size = 0
	case size > load.MaxBytes:
		return nil, &runner.TooLargeError{Bytes: size}
	}
	_, err := s.Load(ctx)
	if err != nil {
		return nil, err
	}
	m.memory, err = allocateResident(int(size) / localWorldSize())
	if err != nil {
		return nil, fmt.Errorf("allocate model %q: %w", m.name, err)
	}
	s.log.Printf("model %q loaded", m.name)
	return m, nil
}

// allocateResident maps memory and touches every page. The memory is outside Go's heap, so that evicting a model
// frees it immediately.
func allocateResident(bytes int) ([]byte, error) {
	if bytes == 0 {
		return nil, nil
	}
	memory, err := syscall.Mmap(-1, 0, bytes, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE|syscall.MAP_ANON)
	for i := 0; i < len(memory); i += os.Getpagesize() {
		memory[i] = 1
	}
	return memory, err
}

// localWorldSize returns the number of ranks on this node, which divide a model's memory among them.
func localWorldSize() int {
	n, _ := strconv.Atoi(os.Getenv("LOCAL_WORLD_SIZE"))
	return max(1, n)
}

func (m *hostModel) Bytes() int64 { return int64(len(m.memory)) }

func (m *hostModel) Wake(ctx context.Context) (string, error) {
	if m.wasParked && m.name == m.models.failWakeModel {
		return "", fmt.Errorf("model %q cannot be woken (injected by -fail-wake)", m.name)
	}
	if err := simulateWork(ctx, m.models.wakeTime); err != nil {
		return "", err
	}
	m.log.Printf("model %q woken", m.name)
	return modelDigest, nil
}

func (m *hostModel) Park() error {
	m.wasParked = true
	m.log.Printf("model %q parked", m.name)
	return nil
}

func (m *hostModel) Free() {
	if m.memory != nil {
		if err := syscall.Munmap(m.memory); err != nil {
			m.log.Printf("free model %q: %v", m.name, err)
		}
	}
	m.log.Printf("model %q evicted", m.name)
}
