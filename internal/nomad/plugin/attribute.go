package plugin

import (
	"errors"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/nomad/plugin/proto/structspb"
)

// UnitMiB is the unit of memory attributes.
const UnitMiB = "MiB"

// knownUnits are Nomad's units of capacity, rate, frequency and power. It compares values across the
// units of one kind, and refuses a device group that has any other unit.
var knownUnits = []string{
	"KiB", "MiB", "GiB", "TiB", "kB", "MB", "GB", "TB",
	"MiB/s", "GiB/s", "MB/s", "GB/s",
	"MHz", "GHz",
	"mW", "W", "kW",
}

// Attribute is a typed value on which jobs can put constraints. The zero
// Attribute has no value and is refused.
type Attribute struct {
	wire *structspb.Attribute
}

// StringAttribute is a text.
func StringAttribute(value string) Attribute {
	return Attribute{&structspb.Attribute{Value: &structspb.Attribute_StringVal{StringVal: value}}}
}

// IntAttribute is a whole number in a unit that Nomad knows, or in none ("").
func IntAttribute(value int64, unit string) Attribute {
	return Attribute{&structspb.Attribute{Value: &structspb.Attribute_IntVal{IntVal: value}, Unit: unit}}
}

// BoolAttribute is a truth value.
func BoolAttribute(value bool) Attribute {
	return Attribute{&structspb.Attribute{Value: &structspb.Attribute_BoolVal{BoolVal: value}}}
}

// validate finds what would make Nomad drop the whole plugin.
func (a Attribute) validate() error {
	if a.wire == nil {
		return errors.New("has no value")
	}
	if unit := a.wire.GetUnit(); unit != "" && !slices.Contains(knownUnits, unit) {
		return fmt.Errorf("has the unit %q, which Nomad does not know", unit)
	}
	return nil
}

func attributesToWire(attributes map[string]Attribute) map[string]*structspb.Attribute {
	wire := make(map[string]*structspb.Attribute, len(attributes))
	for name, attribute := range attributes {
		wire[name] = attribute.wire
	}
	return wire
}
