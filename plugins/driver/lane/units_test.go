package lane

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

// A duration that is stored or sent as a bare number must have its unit in its name.
func TestDurationFields_NameTheirUnit(t *testing.T) {
	found := 0
	for _, value := range []any{Config{}, Request{}, Usage{}, Status{}, Exit{}} {
		for _, field := range reflect.VisibleFields(reflect.TypeOf(value)) {
			if field.Type != reflect.TypeFor[time.Duration]() {
				continue
			}
			found++
			if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); !strings.HasSuffix(name, "_ns") {
				t.Errorf("%T.%s has the JSON name %q, want the suffix _ns", value, field.Name, name)
			}
		}
	}
	if found != 6 {
		t.Errorf("checked %d duration fields, want 6", found)
	}
}
