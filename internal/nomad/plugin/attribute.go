package plugin

import (
	"errors"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/nomad/plugin/proto/structspb"
)

// UnitMiB is the unit of memory attributes.
const UnitMiB = "MiB"

// knownUnits are Nomad's units of capacity, rate, frequency and power. Nomad converts between the units of one kind,
// and rejects a device group that has any other unit.
var knownUnits = []string{
	"KiB", "MiB", "GiB", "TiB", "kB", "MB", "GB", "TB",
	"MiB/s", "GiB/s", "MB/s", "GB/s",
	"MHz", "GHz",
	"mW", "W", "kW",
}

// Attribute is a typed value that job constraints can test. The zero Attribute has no value and is invalid.
type Attribute struct {
	wire *structspb.Attribute
}

// StringAttribute returns a string attribute.
func StringAttribute(value string) Attribute {
	return Attribute{&structspb.Attribute{Value: &structspb.Attribute_StringVal{StringVal: value}}}
}

// IntAttribute returns an integer attribute. unit must be empty or a unit that Nomad knows.
func IntAttribute(value int64, unit string) Attribute {
	return Attribute{&structspb.Attribute{Value: &structspb.Attribute_IntVal{IntVal: value}, Unit: unit}}
}

// BoolAttribute returns a boolean attribute.
func BoolAttribute(value bool) Attribute {
	return Attribute{&structspb.Attribute{Value: &structspb.Attribute_BoolVal{BoolVal: value}}}
}

// validate returns an error if the attribute would make Nomad drop the whole plugin.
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
