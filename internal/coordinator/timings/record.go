package timings

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Prefix is the Consul prefix of the records. Agents of releases without these records never read it.
const Prefix = "timings/"

// Kind is what a sample measures.
type Kind string

// The kinds of samples.
const (
	Load    Kind = "load"    // from the start of a lane's ranks until all are ready
	Wake    Kind = "wake"    // moving a parked model from host RAM to the GPUs; uses the same class as Load
	Run     Kind = "run"     // the run time of a successful gang, at its preferred size and speed 1
	Step    Kind = "step"    // one step, including the wait for other ranks
	Save    Kind = "save"    // from a step until its checkpoint is committed
	Restore Kind = "restore" // downloading and reading a checkpoint
)

// Class groups gangs whose times should be similar. Load times use the wider class that LoadClass returns.
type Class struct {
	Model    string `json:"model"`
	Template string `json:"template,omitempty"`
	Tenant   string `json:"tenant,omitempty"`
	Tier     string `json:"tier,omitempty"`
	GPUs     int    `json:"gpus,omitempty"`
}

// ClassOf returns the class of a gang.
func ClassOf(s *gang.Spec) Class {
	return Class{gang.ModelName(s.Model), s.Template, s.Tenant, s.Tier, s.GPUs}
}

// LoadClass returns the class of a gang's load time, which all tenants share. The class includes the template,
// because a gang can name any model, but its template decides what is really loaded.
func LoadClass(s *gang.Spec) Class {
	if s.Template == s.Model {
		return Class{Model: s.Model}
	}
	return Class{Model: s.Model, Template: s.Template}
}

// id returns a hash of the class, because names may contain characters that are special in keys.
func (c Class) id() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q %d", c.Model, c.Template, c.Tenant, c.Tier, c.GPUs))
	return fmt.Sprintf("%x", sum[:12])
}

// Record holds the recent samples of a class.
type Record struct {
	Version int `json:"v"`
	Class
	// At is the time of the newest sample, in Unix milliseconds.
	At int64 `json:"at"`
	// Samples are ordered from oldest to newest.
	Samples map[Kind][]time.Duration `json:"samples_ns"`
}

// Decode reads and validates a stored record.
func Decode(key string, value []byte) (*Record, error) {
	r := new(Record)
	return r, gang.Decode(key, value, r, r.validate)
}

func (r *Record) validate(key string) error {
	if r.Model == "" || key != Prefix+r.id() {
		return errors.New("class does not match the key")
	}
	if len(r.Samples) == 0 {
		return errors.New("no samples")
	}
	for _, samples := range r.Samples {
		if slices.ContainsFunc(samples, outOfRange) {
			return errors.New("sample is out of range")
		}
	}
	return nil
}

func outOfRange(d time.Duration) bool { return d < 0 || d > gang.MaxDuration }

// median returns the lower median, or 0 without samples.
func (r *Record) median(kind Kind) time.Duration {
	sorted := slices.Sorted(slices.Values(r.Samples[kind]))
	if len(sorted) == 0 {
		return 0
	}
	return sorted[(len(sorted)-1)/2]
}
