package runner

import (
	"errors"
	"fmt"
)

// Parking lets one runner serve several models: one is active on the GPUs, and the others wait in
// host RAM. The keeper offers it with EnvParking. A runner accepts with Hello.Parking, loads nothing
// by itself, and answers each of these orders on every rank:
//
//	Load   Loaded or ModelError   read a model into host RAM
//	Wake   Ready or ModelError    park the active model, if any, and move this one to the GPUs
//	Evict  Evicted                free all memory of a model
//
// A lane therefore starts with hello, load, loaded, wake, ready. The keeper alone decides what to
// evict. During a run it sends only background loads, and evicts only models that are not active.

const (
	// EnvParking is "1" if the keeper accepts Hello.Parking.
	EnvParking = "GANGD_PARKING"
	// EnvModel, EnvModelDir and EnvModelVersion describe the Model that the lane was opened for.
	// Runners without parking load that one.
	EnvModel        = "GANGD_MODEL"
	EnvModelDir     = "GANGD_MODEL_DIR"
	EnvModelVersion = "GANGD_MODEL_VERSION"
)

// Classes of a ModelError, in addition to ClassLoad and ClassBadModel.
const (
	// ClassTooLarge means that the model needs more than Load.MaxBytes.
	ClassTooLarge = "too_large"
	// ClassUnsupported means that the runner cannot load in the background.
	ClassUnsupported = "unsupported"
	// ClassWake means that a model could not be parked or woken. No model is active afterwards.
	ClassWake = "wake"
)

// Model names a set of weights.
type Model struct {
	// Name is the gang's model, without a version. Tenants choose it, so it must not be used as a path.
	Name string `json:"name"`
	// Version and Dir are empty unless the model is in gangd's registry.
	Version string `json:"version,omitempty"`
	Dir     string `json:"dir,omitempty"`
}

// Load orders a rank to read a model into host RAM. The active model must remain usable if it fails.
type Load struct {
	// ID names this copy of the model in later messages. It is positive, and a lane never repeats it.
	ID    int   `json:"id"`
	Model Model `json:"model"`
	// MaxBytes limits the host RAM that all ranks of the lane together may use for the model. If it is 0, the lane
	// holds no other model, and the rank loads directly onto the GPUs. Such a model is never parked.
	MaxBytes int64 `json:"max_bytes"`
	// SharedDir is an empty directory in RAM, through which the lane's ranks can share one copy. Its
	// files count towards MaxBytes, and the keeper removes it after the eviction. Empty if MaxBytes is 0.
	SharedDir string `json:"shared_dir,omitempty"`
	// Background means that runs may proceed during the load. The load must not use or affect the GPUs.
	Background bool `json:"background,omitempty"`
}

// Wake orders an idle rank to make a loaded model the active one. Its copy in RAM stays.
type Wake struct {
	ID int `json:"id"`
}

// Evict orders a rank to free a model, including its GPU memory if it is active, or to abandon its load. The rank
// responds even if it does not hold the ID, and sends nothing about the ID after that response.
type Evict struct {
	ID int `json:"id"`
}

// Loaded reports that a model is ready to be woken.
type Loaded struct {
	ID int `json:"id"`
	// Bytes is the host RAM that this rank uses for the model outside Load.SharedDir.
	Bytes int64 `json:"bytes"`
}

// Evicted reports that the rank has freed the model.
type Evicted struct {
	ID int `json:"id"`
}

// ModelError reports that a Load or a Wake failed. The rank keeps serving, and the keeper evicts the model.
type ModelError struct {
	ID      int    `json:"id"`
	Class   string `json:"class"`
	Message string `json:"message"`
	// Bytes, for ClassTooLarge, is the host RAM that all ranks of the lane together would need.
	Bytes int64 `json:"bytes,omitempty"`
}

func (Load) Type() string       { return "load" }
func (Wake) Type() string       { return "wake" }
func (Evict) Type() string      { return "evict" }
func (Loaded) Type() string     { return "loaded" }
func (Evicted) Type() string    { return "evicted" }
func (ModelError) Type() string { return "model_error" }

func (l Load) validate() error {
	return errors.Join(validateModelID(l.ID), validateBytes("max_bytes", l.MaxBytes))
}

func (w Wake) validate() error    { return validateModelID(w.ID) }
func (e Evict) validate() error   { return validateModelID(e.ID) }
func (e Evicted) validate() error { return validateModelID(e.ID) }

func (l Loaded) validate() error {
	return errors.Join(validateModelID(l.ID), validateBytes("bytes", l.Bytes))
}

func (e ModelError) validate() error {
	if e.Class == "" {
		return errors.New(`"class" is empty`)
	}
	return errors.Join(validateModelID(e.ID), validateBytes("bytes", e.Bytes))
}

func validateModelID(id int) error {
	if id < 1 {
		return fmt.Errorf(`"id" is %d, want 1 or more`, id)
	}
	return nil
}

// maxModelBytes keeps sums over ranks and models from overflowing.
const maxModelBytes = 1 << 50

func validateBytes(field string, n int64) error {
	if n < 0 || n > maxModelBytes {
		return fmt.Errorf(`%q is %d, want 0 to %d`, field, n, int64(maxModelBytes))
	}
	return nil
}
