package plugin

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/gangd/gangd/internal/nomad/plugin/proto/structspb"
)

// DevicePlugin reports a node's devices to Nomad, and reserves them for tasks.
type DevicePlugin interface {
	Plugin

	// Fingerprint calls report with the complete inventory, immediately and after each change, until ctx ends. It may
	// call report from any goroutine. A report that equals the previous one is not sent, and one that Nomad would
	// reject is logged and not sent.
	//
	// If Fingerprint returns early, the last report stays in effect and Fingerprint is called again after a backoff.
	// It runs once for each stream that Nomad opens.
	Fingerprint(ctx context.Context, report func([]DeviceGroup)) error

	// Reserve returns what a task needs to use the devices with these IDs, which belong to one group. Nomad calls it
	// once for each group that a task uses, and merges the environments. An error fails the task.
	Reserve(ctx context.Context, ids []string) (Reservation, error)
}

// DeviceStatsReporter is implemented by a DevicePlugin that reports device statistics.
type DeviceStatsReporter interface {
	// Stats calls report every interval until ctx ends.
	Stats(ctx context.Context, interval time.Duration, report func([]DeviceGroupStats)) error
}

// DeviceGroup holds devices that Nomad treats as interchangeable: a job that requests "vendor/type/name" may get any
// of them. All three names must be set.
type DeviceGroup struct {
	Vendor, Type, Name string
	Devices            []Device
	Attributes         map[string]Attribute
}

// Device is one device. Nomad places no new task on an unhealthy device, but does not stop a task that already uses it.
type Device struct {
	ID                string // unique in its group
	Healthy           bool
	HealthDescription string // a human-readable reason why it is unhealthy
	PCIBusID          string // as Linux prints it; may be empty
}

// Reservation holds the environment and device files that a task needs to use its devices.
type Reservation struct {
	Env     map[string]string
	Devices []DeviceNode
}

// DeviceNode is a device file that the task may open.
type DeviceNode struct {
	TaskPath, HostPath string
	Permissions        string // any of the letters r (read), w (write) and m (mknod)
}

// DeviceGroupStats holds the measurements of a group's devices, keyed by device ID.
type DeviceGroupStats struct {
	Vendor, Type, Name string
	Devices            map[string]DeviceStats
}

// DeviceStats are one device's measurements. Nomad's CLI prints the summary
// in its tables.
type DeviceStats struct {
	Summary Stat
	Stats   map[string]Stat
	At      time.Time
}

// Stat is one measured value. The zero Stat was not measured.
type Stat struct {
	wire *structspb.StatValue
}

// IntStat returns an integer statistic. Nomad displays unit and description verbatim.
func IntStat(value int64, unit, description string) Stat {
	return Stat{&structspb.StatValue{IntNumeratorVal: wrapperspb.Int64(value), Unit: unit, Desc: description}}
}

// IntRatioStat returns a statistic that is a ratio of two integers.
func IntRatioStat(value, total int64, unit, description string) Stat {
	return Stat{&structspb.StatValue{
		IntNumeratorVal: wrapperspb.Int64(value), IntDenominatorVal: wrapperspb.Int64(total),
		Unit: unit, Desc: description,
	}}
}

// StringStat returns a string statistic.
func StringStat(value, description string) Stat {
	return Stat{&structspb.StatValue{StringVal: wrapperspb.String(value), Desc: description}}
}
