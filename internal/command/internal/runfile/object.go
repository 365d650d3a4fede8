package runfile

import (
	"bytes"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// object is a list of attributes that keeps its order in both JSON and HCL.
type object []attribute

// attribute is a name with an object, a secret, or any other value that can be encoded as JSON.
type attribute struct {
	name  string
	value any
}

// secret is a string that a request contains, but that a gang file replaces with a variable.
type secret struct{ variable, value string }

func (o *object) set(name string, value any) { *o = append(*o, attribute{name, value}) }

// setList sets a list attribute, unless the list is empty.
func (o *object) setList(name string, items []string) {
	if len(items) > 0 {
		o.set(name, items)
	}
}

// setMap sets a map attribute, unless the map is empty.
func (o *object) setMap(name string, pairs map[string]string) {
	if len(pairs) > 0 {
		o.set(name, pairs)
	}
}

// MarshalJSON implements json.Marshaler.
func (o object) MarshalJSON() ([]byte, error) {
	var members [][]byte
	for _, a := range o {
		members = append(members, slices.Concat(gang.Encode(a.name), []byte(":"), gang.Encode(a.value)))
	}
	return slices.Concat([]byte("{"), bytes.Join(members, []byte(",")), []byte("}")), nil
}

// MarshalJSON implements json.Marshaler.
func (s secret) MarshalJSON() ([]byte, error) { return gang.Encode(s.value), nil }
